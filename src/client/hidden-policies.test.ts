// A log with its signing key leaves a legal hold, or a change of rules, out of its index.
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { ReferenceLog, SEED, START, tenantId } from '../../testutils/reference/log.ts';
import { KIND } from '../core/protocol/entry-kinds.ts';
import { type ChainRequest } from '../core/protocol/proofs/chain-query.ts';
import { createClient, type Client, type SearchOptions } from './index.ts';
import { type Transport } from './transport/transport.ts';

const HOLD = 'the absence of a legal hold or extension';
const MISSING = {
  code: 'log-invalid',
  message: 'the retention policy of version 2 is missing from its chain',
};

function clientOf(log: ReferenceLog): Client {
  function answer({ pathname, searchParams: query }: URL, body: Uint8Array | undefined): unknown {
    if (pathname === '/snapshots/latest') return log.signedSnapshot();
    if (pathname === '/events/1') return log.list(1, 1, 'payloads');
    if (pathname === '/events') {
      const from = Number(query.get('from'));
      const limit = Number(query.get('limit'));
      return log.list(from, limit, 'payloads');
    }
    const request = JSON.parse(Buffer.from(body!).toString()) as ChainRequest;
    // The reference log selects a tenant only by name.
    if (request.chains?.[0]?.tenantId === tenantId('acme')) return log.chain({ ...request, tenant: 'acme' });
    return log.chain(request.among === 1 ? { ...request, read: 0 } : request);
  }
  const transport: Transport = (_method, url, _headers, body) =>
    Promise.resolve(jsonResponse(200, answer(new URL(url), body)));
  const now = () => START + 3_600_000;
  return createClient({ endpoints: ['http://log'], trust: log.signer.vkey, transport, discover: false, now });
}

/** Version 1 has expired, and version 2 is a policy. */
function logWith({ hold, isHidden }: { hold: boolean; isHidden: boolean }): Client {
  const log = new ReferenceLog();
  const policy = (isHold: boolean) => ({
    payload: JSON.stringify({ hold: isHold, lifetimeMs: 60_000, minimumAgeMs: 0, salt: SEED, tenant: null }),
  });
  log.append([policy(false)], { kind: KIND.retention });
  log.append([{ payload: 'kickback', lifetime: 60_000 }]);
  log.append([policy(hold)], { kind: KIND.retention });
  if (isHidden) Object.assign(log.rows[2]!, { keys: [] });
  log.append([{ payload: 'other', lifetime: 1e10 }]);
  log.rows[1]!.isDeleted = true;
  return clientOf(log);
}

async function verdictOf(client: Client, options: SearchOptions = {}) {
  const search = client.search('kickback', { allTenants: true, order: 'asc', ...options });
  await search.count();
  return search.status.verdict;
}

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const item of items) expect(item).toBeDefined();
}

it.each<[string, (client: Client) => Promise<unknown>]>([
  ['a scan', verdictOf],
  ['a list', (client) => drain(client.list({ allTenants: true }))],
  ['a saved range', (client) => drain(client.search('', { allTenants: true }).save())],
])('%s fails at a hold that the index lacks', async (_name, read) => {
  await expect(read(logWith({ hold: true, isHidden: true }))).rejects.toMatchObject(MISSING);
});

/** Version 1, of the tenant acme, has expired, and version 2 is a hold that does not name it. */
function tenantLogWith(forge: (log: ReferenceLog) => void, payload?: string): Client {
  const log = new ReferenceLog();
  const tenant = 'acme';
  const hold = JSON.stringify({ hold: true, lifetimeMs: 60_000, minimumAgeMs: 0, salt: SEED });
  log.append([{ payload: 'other' }]);
  log.append([{ payload: 'kickback', lifetime: 60_000, tenant }]);
  log.append([{ payload: payload ?? hold, tenant }], { kind: KIND.retention });
  log.rows[1]!.isDeleted = true;
  forge(log);
  log.append([{ payload: 'later' }]);
  return clientOf(log);
}

it.each<[string, object, Parameters<typeof tenantLogWith>]>([
  ['in the index', { code: 'payload-withheld' }, [() => undefined]],
  ['missing from the index', MISSING, [(log) => Object.assign(log.rows[2]!, { keys: [] })]],
  [
    'withheld',
    { message: 'the log withheld the retention policy of version 2' },
    [(log) => (log.rows[2]!.isDeleted = true)],
  ],
  ['malformed', { message: 'the retention policy of version 2 is malformed' }, [() => undefined, '{}']],
])("finds a tenant's hold by its header, and fails if it is %s", async (_name, error, forgery) => {
  await expect(drain(tenantLogWith(...forgery).list({ allTenants: true }))).rejects.toMatchObject(error);
});

it('relies on the index for an expired payload, unless it has scanned the whole log', async () => {
  const honest = logWith({ hold: false, isHidden: false });
  const whole = await verdictOf(honest);
  expect([whole.status, whole.reliesOnIndex]).toEqual(['verified', undefined]);
  expect(whole.notChecked).not.toContain('holds-and-extensions');
  expect((await verdictOf(honest, { from: 2 })).reliesOnIndex).toBeUndefined();

  const hidden = logWith({ hold: true, isHidden: true });
  expect((await verdictOf(hidden, { to: 1 })).reliesOnIndex).toBe(HOLD);
  expect((await hidden.event(1)).verdict.reliesOnIndex).toBe(HOLD);
});

it('fails at a change of rules that the index lacks, even without its payload', async () => {
  const log = new ReferenceLog();
  log.append([{ payload: '{"who":"ann"}' }]);
  const rules = [{ name: 'user', pointer: '/who', type: 'value' }];
  log.append([{ payload: JSON.stringify({ rules, salt: SEED, tenant: null }) }], { kind: KIND.rules });
  Object.assign(log.rows[1]!, { keys: [], isDeleted: true });
  log.append([{ payload: 'other' }]);
  const search = clientOf(log).search('user:ann', { tenant: null, order: 'asc' });
  await expect(search.count()).rejects.toMatchObject({
    message: 'the rules of version 1 are missing from their chain',
  });
});
