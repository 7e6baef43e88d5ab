import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { KIND } from '../../../src/core/protocol/entry-kinds.ts';
import { credentialEvent } from '../../../src/core/protocol/system-events/credential.ts';
import { gatewayClaimEvent } from '../../../src/core/protocol/system-events/gateway-claim.ts';
import { systemRequest } from '../../../src/server/state/request.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';
import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import {
  erasureOf,
  namedRetention,
  retention,
  salt,
  secret,
} from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { audit, type AuditOptions } from './audit.ts';
import { CHANGES_PER_TYPE_MAX, indexChange, type ChangeIndex } from './changes.ts';
import { changesSection } from './html-changes.ts';

const requests = [
  payloadRequest(['private']),
  retention({ hold: true }),
  retention({ lifetimeMs: 2 * 86_400_000 }),
  erasureOf(0),
  systemRequest(hash, credentialEvent, {
    salt,
    action: 'create',
    name: 'app',
    keyHash: new Uint8Array(32),
    scopes: ['read'],
    tenant: null,
  }),
  systemRequest(hash, gatewayClaimEvent, {
    salt,
    range: 2,
    offset: 0,
    owner: new Uint8Array(16),
    follows: { range: 1, why: 'lost spool' },
  }),
];

async function changesAt(size: number, options: Partial<AuditOptions> = {}, batches = requests) {
  const log = signedLog(batches.slice(0, size));
  const audited = await audit({
    files: filesOfLog(log),
    trust: trustKey(log.trust.log),
    hash,
    others: [],
    now: () => 1_800_000_000_000,
    onProgress: () => undefined,
    ...options,
  });
  expect(audited.status).toBe('verified');
  return audited.changes;
}

it('lists the same changes in a resumed audit, whatever the earlier scopes', () =>
  withTempDir(async (statePath) => {
    const full = await changesAt(6);
    expect(full?.events).toMatchObject([
      { version: 1, description: expect.stringContaining('hold placed') as string },
      { version: 2, description: expect.stringMatching(/hold lifted.*2 days/) as string },
      { version: 3, topic: 'erasure' },
      { description: 'The key “app” was created for the log, with the permissions: read.' },
      { topic: 'loss', reason: 'lost spool' },
    ]);
    await changesAt(2, { statePath });
    expect(changesSection(await changesAt(4, { statePath, publicOnly: true }))).toContain('not listed');
    for (const skipsPayloads of [true, false, false])
      expect(await changesAt(6, { statePath, skipsPayloads })).toEqual(full);
  }));

it("shows a tenant's hold with its ID, or with the name that an earlier policy has logged", async () => {
  const holds = ['acme', 'globex', null].map((tenant) => retention({ tenant, hold: true }));
  const log = [secret, namedRetention('acme'), ...holds, retention({ tenant: 'globex' })];
  const events = (await changesAt(log.length, {}, log))?.events ?? [];
  expect(events.map(({ description }) => description.split('.')[0]!.replace(/[0-9a-f]{32}/, '…'))).toEqual([
    'Retention set for tenant “acme”',
    'Legal hold placed for tenant “acme”',
    'Legal hold placed for tenant ID …',
    'Legal hold placed for the log',
    'Legal hold lifted for tenant ID …',
  ]);
});

it('limits each type separately, and reports the overflow', () => {
  const index: ChangeIndex = { versions: {}, omitted: 0 };
  for (let version = 0; version <= CHANGES_PER_TYPE_MAX; version++)
    indexChange(index, KIND.credential, version);
  indexChange(index, KIND.erasure, CHANGES_PER_TYPE_MAX + 1);
  expect(index.versions.erasure).toHaveLength(1);
  expect(changesSection({ events: [], omitted: index.omitted })).toContain('omits 1 later');
});

it('escapes log content', () => {
  const texts = { credential: '<img>', description: '<img>', reason: '<img>' };
  const events = [{ topic: 'erasure', version: 1, time: 0, ...texts } as const];
  expect(changesSection({ events, omitted: 0 }).match(/&lt;img/g)).toHaveLength(3);
});
