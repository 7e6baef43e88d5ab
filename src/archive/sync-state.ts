// `private/state`: the archiver's pending work. No verifier reads it. If it is missing or fails
// its checksum, the archiver rebuilds it by copying from version 0 again. It is unsigned, so it
// schedules deletions but never justifies one: see logged-config.ts.
import { z } from 'zod';
import { fieldsOf } from '../base/json.ts';
import { decodeHex, decodeUtf8, encodeHex, encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { EMPTY_VIEW, type LogView } from '../protocol/system-events/index.ts';
import { inherited } from '../protocol/system-events/log-view.ts';
import { type File, type WritableFiles } from '../storage/archive-files.ts';
import { PRIVATE } from './chunks.ts';

export const SYNC_STATE = `${PRIVATE}/state`;

/** Work is tracked for groups of versions, which keeps the file small. */
export const GROUP_VERSIONS = 16_384;
export const groupOf = (version: number): number => version - (version % GROUP_VERSIONS);

const natural = z.int().nonnegative();
const groups = z.array(natural).transform((list) => new Set(list));
const groupTimes = z.array(z.tuple([natural, natural])).transform((list) => new Map(list));
const schema = z.strictObject({
  /** Chunks cover this many versions, and their erasures are applied. */
  size: natural,
  secretVersion: natural.nullable(),
  /** Every retention policy, oldest first. */
  policies: z.array(
    z.strictObject({
      version: natural,
      time: natural,
      tenantId: z.string(),
      hold: z.boolean(),
      lifetimeMs: natural,
      minimumAgeMs: natural,
    }),
  ),
  /** In the order of the next retry. */
  withheld: groups,
  /** The time at which a group next has payloads to delete. */
  deadlines: groupTimes,
  /** The latest expiry of a group's missing payloads. An earlier hold may yet be copied. */
  missingUntil: groupTimes,
  /** Groups whose expired payloads are under a hold. */
  held: groups,
});

export type SyncState = z.output<typeof schema>;

export function emptyState(): SyncState {
  return {
    size: 0,
    secretVersion: null,
    policies: [],
    withheld: new Set(),
    deadlines: new Map(),
    missingUntil: new Map(),
    held: new Set(),
  };
}

const views = new WeakMap<object, { readonly view: LogView; readonly count: number }>();

/** The state's retention policies, without their tenant names. */
export function viewOf(state: Pick<SyncState, 'policies'>): LogView {
  let { view, count } = views.get(state) ?? { view: EMPTY_VIEW, count: 0 };
  while (count < state.policies.length) {
    const { tenantId, ...policy } = state.policies[count++]!;
    const superseded = inherited(view.policies, decodeHex(tenantId)!);
    view = { ...view, policies: view.policies.with(tenantId, { ...policy, tenant: null, superseded }) };
    views.set(state, { view, count });
  }
  return view;
}

/** Runs `change` again if another archiver has written the state in the meantime. */
export async function updateState(
  files: WritableFiles,
  change: (state: SyncState) => Promise<void>,
): Promise<SyncState> {
  for (;;) {
    const file = await files.get(SYNC_STATE);
    const state = file ? parseState(file) : emptyState();
    await change(state);
    const bytes = encodeState(state);
    if (file && equalBytes(file.bytes, bytes)) return state;
    if (await files.put(SYNC_STATE, bytes, file ? { tag: file.tag } : 'new')) return state;
  }
}

function encodeState(state: SyncState): Uint8Array {
  const { withheld, deadlines, missingUntil, held } = state;
  const fields = {
    ...state,
    withheld: [...withheld],
    deadlines: [...deadlines],
    missingUntil: [...missingUntil],
    held: [...held],
  };
  return encodeUtf8(JSON.stringify({ ...fields, checksum: checksumOf(fields) }));
}

/** One wrong digit could stop expiry, or hide a hold. */
const checksumOf = (fields: object): string => encodeHex(nativeDigest(JSON.stringify(fields)));

function parseState({ bytes }: File): SyncState {
  try {
    const { checksum, ...fields } = fieldsOf(JSON.parse(decodeUtf8(bytes) ?? ''));
    return checksum === checksumOf(fields) ? schema.parse(fields) : emptyState();
  } catch {
    return emptyState();
  }
}
