// The erasures, policies, label rules, key revocations, rotations and closing that an archive has
// after the restored backup. Erased payloads are never imported. The events are logged again only
// in a directory that accepts appends: a read-only node would otherwise sign a fork.
import { erasedBy, eventsAfter, type PrivateSource } from '../../archive/private-source.ts';
import { QedError } from '../../base/errors.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { credentialEvent, suspensionOf } from '../../protocol/system-events/credential.ts';
import { erasureEvent } from '../../protocol/system-events/erasure.ts';
import { rulesEvent } from '../../protocol/system-events/label-rules.ts';
import { retentionEvent } from '../../protocol/system-events/retention.ts';
import { isDefaultTenant, TENANT_KEY_BYTES, type Tenant } from '../../protocol/tenant.ts';
import { type ReplayedEvent } from '../../replay/events.ts';
import { type PayloadReader } from '../../replay/log-source.ts';
import { type Tree } from '../../replay/tile-reader.ts';
import { encodeRecord } from '../../state/record.ts';
import { randomSeed, systemRequest, type AppendRequest } from '../../state/request.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { isClosed } from '../../protocol/system-events/closing.ts';

const SUBJECTS = new Map<number, string>([
  [KIND.erasure, 'erasure'],
  [KIND.retention, 'retention policy'],
  [KIND.credential, 'key revocation'],
  [KIND.rotation, 'log key rotation'],
  [KIND.rules, 'change of label rules'],
  [KIND.closing, 'closing'],
]);

export interface LaterEvents {
  readonly events: ReplayedEvent[];
  /** Maps restored versions to their later erasures. */
  readonly erased: Map<number, number>;
  /** An erasure has only its tenant's id, and may have erased the name. */
  readonly tenantAliases: Map<string, Tenant>;
  /** Why the list may be incomplete. */
  readonly problems: string[];
}

interface LaterCheckpoints {
  /** The sizes of `checkpoint` and `next`, or 0. */
  readonly laterSize: number;
  readonly pendingSize: number;
  readonly openNewer: (tree: Tree) => Promise<Tree>;
}

/** Reads the versions after the backup. Corrupt files there do not prevent the restore. */
export async function readLaterEvents(
  backup: PrivateSource,
  { laterSize, pendingSize, openNewer }: LaterCheckpoints,
): Promise<LaterEvents> {
  const later: LaterEvents = { events: [], erased: new Map(), tenantAliases: new Map(), problems: [] };
  const { size } = backup.tree;
  // A backup is always a copy of `checkpoint`, which never shrinks.
  if (laterSize < size)
    later.problems.push(
      'the file checkpoint is missing or older than the backup, so later events are unknown',
    );
  async function read(tree: Tree, to: number): Promise<void> {
    const from = { ...backup, tree, newestTree: () => openNewer(tree) };
    for await (const [source, event] of eventsAfter(from, to, [...SUBJECTS.keys()]))
      await collect(later, source, event, size);
  }
  try {
    await read(backup.tree, laterSize);
    // Read separately, because missing pending files must not hide the events before them.
    if (pendingSize > 0)
      await read(laterSize > size ? await openNewer(backup.tree) : backup.tree, pendingSize);
  } catch (error) {
    if (!(error instanceof QedError) || !['archive-damaged', 'header-missing'].includes(error.code))
      throw error;
    later.problems.push(`cannot read the system events after the backup: ${error.message}`);
  }
  return later;
}

async function collect(
  later: LaterEvents,
  source: PrivateSource,
  event: ReplayedEvent,
  size: number,
): Promise<void> {
  const { version } = event;
  const before = later.erased.size;
  for await (const versions of erasedBy(source, event))
    for (const one of versions) if (one < size && !later.erased.has(one)) later.erased.set(one, version);
  if (event.kind === KIND.erasure && later.erased.size === before) return;
  later.events.push(event);
  const id = event.header.tenantId;
  // System events are not blinded, so the key is unused.
  later.tenantAliases.set(encodeHex(id), { id, name: encodeHex(id), key: new Uint8Array(TENANT_KEY_BYTES) });
}

/** A tombstone whose erasure after the backup of this `size` could not be read is withheld. */
export function withoutErased(
  reader: PayloadReader,
  { erased, problems }: LaterEvents,
  size: number,
): PayloadReader {
  return {
    ...reader,
    items: async (from, to) =>
      (await reader.items(from, to)).map((item, i) => {
        const by = erased.get(from + i);
        if (by !== undefined) return { erasedBy: by };
        return problems.length > 0 && item && 'erasedBy' in item && item.erasedBy >= size ? undefined : item;
      }),
  };
}

/** Logs the events again, then suspends all logged keys. Returns what could not be logged. */
export async function logAgain(
  state: StateMachine,
  later: LaterEvents,
  isWritable: boolean,
  time: number,
): Promise<readonly string[]> {
  const { size } = state.balloon;
  const problems = [...later.problems];
  for (const event of later.events) {
    const report = (reason: string): number =>
      problems.push(
        `the ${SUBJECTS.get(event.kind)} at version ${event.version} was not logged again: ${reason}`,
      );
    // A rotation needs the private keys.
    if (event.kind === KIND.rotation && isWritable) report('the retired key signs until you run qed rotate');
    const request = requestFor(state, event, size);
    if (!request) continue;
    const reason = isWritable ? await append(state, request, time) : 'the directory is read-only';
    if (reason !== undefined) report(reason);
  }
  if (isWritable) await suspendKeys(state, time);
  return problems;
}

/** The latest revocations may be lost. Call only before a new cluster starts on this state. */
export async function suspendKeys(state: StateMachine, time: number): Promise<void> {
  const { view, balloon } = state;
  const suspension = suspensionOf(view);
  if (!suspension || isClosed(balloon.snapshot)) return;
  const change = { ...suspension, salt: randomSeed() };
  const reason = await append(state, systemRequest(balloon.view.hash, credentialEvent, change), time);
  if (reason !== undefined) throw new QedError('bug', `cannot suspend the logged keys: ${reason}`);
}

function requestFor(
  { balloon, view }: StateMachine,
  { kind, header: { writer, tenantId }, payload }: ReplayedEvent,
  size: number,
): AppendRequest | undefined {
  const { hash } = balloon.view;
  const erasure = kind === KIND.erasure && payload && erasureEvent.decode(payload);
  if (erasure) {
    const ranges = erasure.ranges
      .filter(([first]) => first < size)
      .map(([first, last]) => [first, Math.min(last, size - 1)] as const);
    const tenant = isDefaultTenant(tenantId) ? undefined : encodeHex(tenantId);
    return systemRequest(hash, erasureEvent, { ...erasure, ranges, salt: randomSeed() }, { writer, tenant });
  }
  // Without a later hold, a node would delete expired payloads as soon as it starts.
  const policy = kind === KIND.retention && payload && retentionEvent.decode(payload);
  if (policy) {
    const tenant = policy.tenant ?? undefined;
    return systemRequest(hash, retentionEvent, { ...policy, salt: randomSeed() }, { writer, tenant });
  }
  // Without later rules, new events would lack labels, and searches would omit them.
  const rules = kind === KIND.rules && payload && rulesEvent.decode(payload);
  if (rules) {
    const tenant = rules.tenant ?? undefined;
    return systemRequest(hash, rulesEvent, { ...rules, salt: randomSeed() }, { writer, tenant });
  }
  const change = kind === KIND.credential && payload ? credentialEvent.decode(payload) : undefined;
  // A rotation revokes the previous secret of its key.
  if (change?.action === 'revoke' || (change?.action === 'rotate' && view.credentials.get(change.name ?? '')))
    return systemRequest(hash, credentialEvent, { ...change, salt: randomSeed() }, { writer });
  return undefined;
}

/** Resolves with the reason if nothing was appended. */
async function append(
  state: StateMachine,
  request: AppendRequest,
  time: number,
): Promise<string | undefined> {
  const rejection = state.findOutcome(request, time);
  if (rejection) return rejection.reason ?? rejection.kind;
  const { size } = state.balloon;
  const { payload } = encodeRecord(
    { time, requests: [request] },
    { since: state.count, nonce: randomSeed() },
  );
  await state.applyAll([{ index: state.position + 1, payload }]);
  // Durable, and a new cluster starts with an empty table of records.
  await state.finishImport(state.position, []);
  return state.balloon.size > size ? undefined : 'the record was skipped';
}
