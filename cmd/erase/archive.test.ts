// Erasures on a whole server with an archive.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import pino from 'pino';
import { parseObjectName } from '../../src/server/archive/object-names.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { createClient } from '../../src/client/index-node.ts';
import { fieldOf } from '../../src/core/base/json.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { LOCK_END, memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { filesContaining } from '../../testutils/fixtures/files-containing.ts';
import { runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { add, isReady, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { manifestIn } from '../../testutils/fixtures/store-contents.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { eraseCommand } from './erase.ts';
import { expectLocksReported } from './locked-objects.suite.ts';

// Erases a person with the commands of docs/tutorials/privacy-officer.md, and looks for traces.
describe('a person', () => {
  const ALICE = { id: 'usr_81', name: 'Alice Ng', email: 'alice@acme.example' };
  const BOB = { id: 'usr_90', name: 'Bob Roy' };
  const TENANTS = ['acme', 'globex'];
  const TRACE = /alice|usr_81/i;

  function documented(command: string, values: Readonly<Record<string, string>>): string[] {
    const guide = readFileSync(new URL('../../docs/tutorials/privacy-officer.md', import.meta.url), 'utf8');
    const line = guide.split('\n').findLast((one) => one.startsWith(`$ qed ${command} `))!;
    const words = Array.from(line.matchAll(/(['"])(.*?)\1|\S+/g), ([word, , quoted]) => quoted ?? word);
    return words.slice(2).map((word) => values[word] ?? word);
  }

  async function succeed(...args: string[]) {
    const result = await runQed(args);
    expect(result).toEqual({ ...result, exitCode: 0 });
    return result;
  }

  it('leaves no trace of a person or of the query, and passes the audit', () =>
    withTestCluster(async ({ path, start, stopGracefully }) => {
      const archive = join(path, 'archive');
      const proof = join(path, 'erased.json');
      let serverLog = '';
      const server = await start('a', {
        archive: { store: openDirectory(archive), everyMs: 20 },
        logger: pino({ level: 'trace' }, { write: (line) => void (serverLog += line) }),
        logsAccess: true,
      });
      await until('it is ready', () => isReady(server));
      const url = `http://${server.addresses.httpAddr}`;
      const trust = server.node.identity.signer.vkey;
      const qed = (...args: string[]) => succeed(...args, '-e', url, '-k', OPERATOR_KEY, '--trust', trust);
      const client = createClient({ endpoints: [url], apiKey: OPERATOR_KEY, trust });
      const filesWith = (text: string) => filesContaining(path, Buffer.from(text));
      const suggestions = async () =>
        JSON.stringify(await Promise.all(TENANTS.map((tenant) => client.suggestLabels('', { tenant }))));

      await qed('rules', 'set', '--preset', 'audit');
      for (const tenant of TENANTS) {
        await client.record({ tenant, action: 'user.login', actor: ALICE });
        await client.record({ tenant, action: 'user.login', actor: BOB });
        await client.record({
          tenant,
          action: 'user.invited',
          actor: BOB,
          targets: [{ type: 'user', ...ALICE }],
        });
      }
      for (const place of ['/raft/', '/archive/'])
        await until(`${place} has her`, () => filesWith(ALICE.email).some((file) => file.includes(place)));
      expect(await suggestions()).toMatch(TRACE);

      const values = { 'erased.json': proof, $QED_TRUST: trust };
      const { out, err } = await qed(...documented('erase', values));
      expect(err).toMatch(/4 payloads in 2 tenants.*: action, actor.id, date, targets.id\./s);
      expect(out).toContain('Erased 4 payloads');
      // Unlike words, field terms are sent to the node.
      await qed('erase', '--query', `actor.id:${ALICE.id}`, '--tenant', 'acme', '--reason', 'request 17');

      const everything = (await qed('search', '--system', '--format', 'ndjson')).out;
      expect(everything.match(/Bob Roy/g)).toHaveLength(2);
      expect(everything + (await suggestions())).not.toMatch(TRACE);

      expect((await succeed(...documented('verify', values))).out).toContain(
        'Erasures: 2\nVersions named: 4',
      );
      const saved = readFileSync(proof, 'utf8');
      expect(saved.match(/"header"/g)).toHaveLength(2);
      for (const tenant of TENANTS)
        expect(saved).not.toContain(encodeHex((await client.tenantKey(tenant)).key));

      const traces = () => Object.values(ALICE).flatMap(filesWith);
      await until('no file has her', () => traces().length === 0);
      // Shutdown appends the pending access counts.
      await stopGracefully(server);
      expect(filesWith('"exports"')).not.toEqual([]);
      expect(filesWith(BOB.name).join()).toMatch(/\.payloads/);
      expect(traces()).toEqual([]);
      expect(serverLog).not.toBe('');
      expect(serverLog).not.toMatch(TRACE);

      const report = join(path, 'report.html');
      expect((await succeed('audit', archive, '--trust', trust, '--report', report)).out).toContain(
        '4 erased',
      );
      expect(readFileSync(report, 'utf8')).toContain('request 17');
    }));
});

it('reports the objects that Object Lock retains, with their date', () => {
  const store = memoryObjectStore();
  return expectLocksReported(store, (name) => (store.locked.add(name), LOCK_END));
});

it('reports a logged erasure that is not in the archive yet', () =>
  withTestCluster(async ({ start }) => {
    const server = await start('a', { archive: { store: memoryObjectStore(), everyMs: 3_600_000 } });
    await until('it is ready', () => isReady(server));
    await add(server, 'secret');
    const words = ['erase', '--version', '0', '--reason', 'on request', '--wait', '0', '-k', OPERATOR_KEY];
    const { out, err, exitCode } = await runCommand(eraseCommand, [
      ...words,
      '-e',
      server.addresses.httpAddr!,
    ]);
    expect(err).not.toContain('outcome-unknown');
    expect(out).toContain('Erased 1 of 1 payloads');
    expect(exitCode).toBe(2);
  }));

it('lets a quick erasure wait for earlier erasures, but not for other events', () =>
  withTestCluster(async ({ start }) => {
    const server = await start('a', { archive: { store: memoryObjectStore(), everyMs: 3_600_000 } });
    await until('it is ready', () => isReady(server));
    const endpoint = `http://${server.addresses.httpAddr}`;
    const trust = server.node.identity.signer.vkey;
    await createClient({ endpoints: [endpoint], apiKey: OPERATOR_KEY, trust }).add('ann', { tenant: 'acme' });
    const line = `erase --quick --yes --reason r --wait 0 -k ${OPERATOR_KEY} -e ${endpoint} --query`;
    const exitCodes = [];
    for (const query of ['bob', 'ann', 'ann'])
      exitCodes.push((await runCommand(eraseCommand, [...line.split(' '), query])).exitCode);
    expect(exitCodes).toEqual([0, 2, 2]);
  }));

it('reports how many archived segments the purge has rewritten', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const server = await start('a', { archive: { store, everyMs: 20 }, segmentLength: 256 });
    await until('it is ready', () => isReady(server));
    await server.node.writer.add(payloadRequest(Array.from({ length: 800 }, (_, i) => `event ${i}`)));
    await until('three segments are archived', () => manifestIn(store)?.catalog.at(-1)?.end === 768);
    const erase = async (versions: string): Promise<unknown> => {
      const line = `erase --json --reason r --wait 0 -k ${OPERATOR_KEY} -e ${server.addresses.httpAddr}`;
      return JSON.parse((await runCommand(eraseCommand, [...line.split(' '), '--version', versions])).out);
    };
    // The tombstone of an earlier purge must not count as progress.
    await erase('600');
    await until('it is purged', () => manifestIn(store)!.purged > 800);
    store.onCall = ({ method, name }) =>
      method.startsWith('get') && fieldOf(parseObjectName(name), 'first') === 512 ? 'lost' : undefined;
    const version = Number(fieldOf(await erase('1,601'), 'version'));
    const expected = { archived: false, revertible: false, purge: { done: 1, total: 2 } };
    await until('the first segment is rewritten', async () => {
      const url = `http://${server.addresses.httpAddr}/erasures/archive?version=${version}`;
      const response = await fetch(url, { headers: { 'api-key': OPERATOR_KEY, connection: 'close' } });
      return (await response.text()) === JSON.stringify(expected);
    });
    store.onCall = undefined;
  }));

it('sweeps the first segments of a long purge before it rewrites the last, and counts the objects', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const server = await start('a', { archive: { store, everyMs: 20 }, segmentLength: 256 });
    await until('it is ready', () => isReady(server));
    await server.node.writer.add(payloadRequest(Array.from({ length: 2_400 }, (_, i) => `event ${i}`)));
    await until('nine segments are archived', () => manifestIn(store)?.catalog.at(-1)?.end === 2_304);
    // A locked object stays after its replacement, so a sweep finds it.
    for await (const name of store.list('payloads/'))
      if (fieldOf(parseObjectName(name), 'first') === 256) store.locked.add(name);
    store.onCall = ({ method, name }) =>
      method.startsWith('get') && fieldOf(parseObjectName(name), 'first') === 2_048 ? 'lost' : undefined;
    const versions = Array.from({ length: 9 }, (_, segment) => segment * 256).join();
    const line = `erase --reason r --wait 0 -k ${OPERATOR_KEY} -e ${server.addresses.httpAddr}`;
    await runCommand(eraseCommand, [...line.split(' '), '--version', versions]);
    await until('the first eight segments are swept', async () => {
      const url = `http://${server.addresses.httpAddr}/erasures/archive?version=2400`;
      const response = await fetch(url, { headers: { 'api-key': OPERATOR_KEY, connection: 'close' } });
      return (await response.text()).includes('"purge":{"done":8,"total":9,"swept":1}');
    });
    expect(manifestIn(store)!.purged).toBeLessThanOrEqual(2_400);
    store.onCall = undefined;
    await until('the purge ends', () => manifestIn(store)!.purged > 2_400);
  }));
