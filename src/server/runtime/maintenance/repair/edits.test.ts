// Someone edits the files of a real node, and corrects their checksums.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { memoryObjectStore } from '../../../../../testutils/fakes/memory-object-store.ts';
import { replaceMethod } from '../../../../../testutils/fakes/replace-method.ts';
import { archivedPayloads } from '../../../../../testutils/fixtures/archived-payloads.ts';
import { editedCopy, flipBit, read, segmentFiles } from '../../../../../testutils/fixtures/damaged-log.ts';
import { seededRandom } from '../../../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../../../testutils/fixtures/records.ts';
import {
  add,
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
} from '../../../../../testutils/fixtures/servers.ts';
import { loggerTo } from '../../../../../testutils/fixtures/silent-logger.ts';
import { manifestIn } from '../../../../../testutils/fixtures/store-contents.ts';
import { found, until } from '../../../../../testutils/fixtures/wait-until.ts';
import { equalBytes } from '../../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../../core/crypto/hash-node.ts';
import { type Server } from '../../../api/server.ts';
import { archiveFiles } from '../../../archive/open-archive.ts';
import { statusOf } from '../../../api/node-status.ts';
import { findProblems } from '../../../api/status/health-route.ts';
import { setRetention } from '../../../administration/retention/service.ts';
import { versionsFrom } from '../../../state/payloads.ts';
import { Payloads } from '../../../storage/segments/payloads.ts';

/** Version 1. It cannot be compressed, so a test can find it in the files. */
const VICTIM = seededRandom(1).bytes(40_000);
const START = VICTIM.subarray(1000, 1020);

async function fill(server: Server, size: number): Promise<void> {
  await until('the node is ready', () => isReady(server));
  const { eventDigests, events } = payloadRequest(
    versionsFrom(0, size).map((version) => (version === 1 ? VICTIM : `event ${version}`)),
  );
  await server.node.writer.add({ key: undefined, eventDigests, events });
}

/** Waits for a file of the node that has the content, and edits it. */
const edit = (path: string, content: Uint8Array, names = /\.(payloads|entries)$/) =>
  until('the content is on the disk', () =>
    segmentFiles(path, names).some((file) => {
      const edited = editedCopy(readFileSync(file), content);
      if (edited) writeFileSync(file, edited);
      return edited;
    }),
  );

/** A sealed file exists before the node uses it. */
const untilSealed = (path: string) =>
  until(
    'the first segment is sealed',
    () => segmentFiles(path, /^0+-\d+\.entries$/).length > segmentFiles(path, /^0+\.entries$/).length,
  );

const get = ({ addresses }: Server, path: string) => fetch(`http://${addresses.metricsAddr}${path}`);

async function hasReportedEdit(server: Server): Promise<boolean> {
  return /^qed_last_edit_found_timestamp_seconds [1-9]/m.test(await (await get(server, '/metrics')).text());
}

async function hasVictim({ node }: Server): Promise<boolean> {
  const [row] = await node.reader.payloads([1]).catch(() => []);
  return row !== undefined && equalBytes(row.payload, VICTIM);
}

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** The codes of the problems that fail the health URL. */
async function problemsOf({ node }: Server): Promise<string[]> {
  return (await findProblems(node, { software: '' })).map(({ code }) => code);
}

/** `pass` lets time pass, and `skewMs` is the error of the wall clock. */
function testClocks() {
  let passedMs = 0;
  const time = {
    skewMs: 0,
    pass: (ms: number) => void (passedMs += ms),
    clocks: {
      now: (): number => Date.now() + passedMs + time.skewMs,
      monotonic: () => performance.now() + passedMs,
    },
  };
  return time;
}

/** Runs `qed archive repair`, and returns its job. */
async function repair({ addresses }: Server, request = {}): Promise<unknown> {
  const url = `http://${addresses.mgmtAddr}/repair`;
  const headers = { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' };
  expect((await fetch(url, { method: 'POST', headers, body: JSON.stringify(request) })).ok).toBe(true);
  return found('the repair is done', async () => {
    const job = (await (await fetch(url, { headers })).json()) as { isDone: boolean };
    return job.isDone ? job : undefined;
  });
}

async function archivedVictim(store: ReturnType<typeof memoryObjectStore>) {
  const [, item] = await archivedPayloads(archiveFiles(store), 2);
  return item && 'payload' in item && equalBytes(item.payload, VICTIM);
}

it.each([
  ['payload', START],
  ['entry', hash.digest(VICTIM)],
])('repairs an edited %s of the tail from the archive, instead of uploading it', (_, content) =>
  withTestCluster(async ({ path, start }) => {
    const store = memoryObjectStore();
    const lines: string[] = [];
    const a = await start('a', {
      archive: { store, everyMs: 20 },
      logger: loggerTo((line) => lines.push(line)),
    });
    await fill(a, 3);
    await until('the log is archived', () => manifestIn(store)?.size === 3);
    expect(await hasReportedEdit(a)).toBe(false);
    await edit(join(path, 'a'), content);
    // An entry may still be cached, and then only a check of the files finds its edit.
    if (content !== START) expect(await repair(a)).toMatchObject({ repaired: 1, lost: 0 });
    await add(a, 'later');
    await until('the later event is archived', () => manifestIn(store)?.size === 4);
    await until('the node has repaired itself', () => hasVictim(a));
    expect([await archivedVictim(store), await hasReportedEdit(a)]).toEqual([true, true]);
    expect(lines.filter((line) => line.includes('was edited: the checksums are right'))).not.toEqual([]);
    await until('the node is healthy', () => a.node.health.status().damage.length === 0);
  }),
);

it('repairs an edited entry at startup, from an archive that lacks the newest event', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const archive = { store: memoryObjectStore(), everyMs: 20 };
    let a = await start('a', { archive });
    await fill(a, 3);
    await stop(a);
    a = await start('a');
    await until('the node is ready', () => isReady(a));
    await add(a, 'not archived');
    await stop(a);
    await edit(join(path, 'a'), hash.digest(VICTIM), /entries/);
    await expect(start('a')).rejects.toMatchObject({ code: 'store-corrupt' });
    a = await start('a', { archive });
    expect([await hasVictim(a), await hasReportedEdit(a)]).toEqual([true, true]);
    expect(await read(a, [3])).toEqual(['not archived']);
    expect(await problemsOf(a)).toContain('data-edited');
  }));

it.each([0, 6, -6])(
  'reports a repaired edit for an hour, across a restart with a clock off by %d h',
  (hours) =>
    withTestCluster(async ({ path, start, stop }) => {
      const time = testClocks();
      const store = memoryObjectStore();
      const options = { archive: { store, everyMs: 20 }, ...time.clocks };
      let a = await start('a', options);
      await fill(a, 3);
      await until('the log is archived', () => manifestIn(store)?.size === 3);
      await edit(join(path, 'a'), START);
      await until('the edit is repaired', async () => (await repair(a), hasReportedEdit(a)));
      expect([await hasVictim(a), a.node.health.status().damage]).toEqual([true, []]);
      await until('the health URL fails', async () =>
        (await (await get(a, '/health')).text()).includes('data-edited'),
      );
      expect([(await get(a, '/readyz')).status, await add(a, 'later')]).toEqual([200, { status: 201 }]);
      time.pass(30 * MINUTE);
      await stop(a);
      // The time without a node does not count, because the health URL could not show the edit.
      time.pass(2 * HOUR);
      time.skewMs = hours * HOUR;
      a = await start('a', options);
      time.skewMs = -time.skewMs;
      time.pass(20 * MINUTE);
      expect(await problemsOf(a)).toContain('data-edited');
      time.pass(10 * MINUTE);
      expect(await problemsOf(a)).not.toContain('data-edited');
    }),
);

it.each(['deleted', 'left out of a repair', 'given up'])(
  'alleges no edit of an expired payload that it has %s, although its clock is then hours behind',
  (how) =>
    withTestCluster(async ({ path, start, stop }) => {
      const time = testClocks();
      const store = memoryObjectStore();
      const options = { segmentLength: 256, archive: { store, everyMs: 20 }, ...time.clocks };
      let a = await start('a', options);
      await until('the node is ready', () => isReady(a));
      await setRetention(a.node, { lifetimeMs: 10 * HOUR });
      await fill(a, how === 'given up' ? 3 : 255);
      if (how !== 'given up') await untilSealed(join(path, 'a'));
      // Only the case under test may remove the payload.
      const undo = replaceMethod(
        Payloads.prototype,
        'isExpiryDue',
        (isDue, ...args) => how === 'deleted' && isDue(...args),
      );
      try {
        if (how === 'given up') {
          await stop(a);
          rmSync(segmentFiles(join(path, 'a'), /payloads$/)[0]!);
        }
        time.pass(12 * HOUR);
        if (how === 'given up') a = await start('a', time.clocks);
        await until('the node is ready', () => isReady(a));
        if (how === 'left out of a repair') flipBit(segmentFiles(join(path, 'a'), /-\d+\.payloads$/)[0]!);
        await until('the payload is gone', async () => {
          if (how !== 'deleted') await repair(a);
          return (await read(a, [1]).catch(() => ['damaged']))[0] === undefined;
        });
        await stop(a);
      } finally {
        undo();
      }
      time.skewMs = -6 * HOUR;
      a = await start('a', time.clocks);
      await until('the node is ready', () => isReady(a));
      expect(await repair(a)).toMatchObject({ repaired: 0, tampered: [] });
      expect([await hasReportedEdit(a), await a.node.losses!()]).toMatchObject([false, { unaccepted: 0 }]);
    }),
);

it("repairs a follower's sealed file from its peer", () =>
  withTestCluster(async ({ path, start }) => {
    const a = await start('a', { segmentLength: 256 });
    await fill(a, 300);
    const b = await start('b', { segmentLength: 256, ...joining(a) });
    await until('b has the payload', () => isReady(b) && hasVictim(b));
    await untilSealed(join(path, 'b'));
    await edit(join(path, 'b'), START, /-\d+\.payloads$/);
    expect(await repair(b)).toMatchObject({ repaired: 1, lost: 0 });
    expect([await hasVictim(b), await hasReportedEdit(b), await hasReportedEdit(a)]).toEqual([
      true,
      true,
      false,
    ]);
  }));

it.each([
  ['an open', 3, /payloads/],
  ['a sealed', 300, /-\d+\.payloads$/],
])('fails its health without a good copy of %s segment, and loses only the edit', (_, size, names) =>
  withTestCluster(async ({ path, start }) => {
    const time = testClocks();
    const a = await start('a', { segmentLength: 256, ...time.clocks });
    await fill(a, size);
    if (size > 256) await untilSealed(join(path, 'a'));
    await edit(join(path, 'a'), START, names);
    const message: unknown = expect.stringContaining('no intact copy of 1 event among versions 1 to 1');
    expect(await repair(a)).toMatchObject({ error: { message } });
    await expect(a.node.reader.select([1], size - 1)).rejects.toMatchObject({ code: 'block-damaged' });
    const remedy: unknown = expect.stringContaining('qed archive repair');
    expect(await (await get(a, '/health')).json()).toMatchObject({
      problems: [{ code: 'data-edited', message: 'someone has edited a file of the log', remedy }],
    });
    const { warnings } = await statusOf(a.node, { software: '' });
    expect(warnings.map((warning) => warning.message)).toEqual([
      expect.stringMatching(/^someone has edited \d/),
    ]);
    expect(await repair(a, { acceptDataLoss: true })).toMatchObject({ lost: 1 });
    expect(await read(a, [0, 1, 2])).toEqual(['event 0', undefined, 'event 2']);
    expect(await repair(a)).toMatchObject({ repaired: 0, lost: 0 });
    expect(await problemsOf(a)).toEqual(['data-edited']);
    time.pass(HOUR);
    await until('the node is healthy', async () => (await get(a, '/health')).ok);
  }),
);

it('keeps an archived payload that the node loses in the middle of an upload', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const a = await start('a', { archive: { store, everyMs: 20 } });
    await fill(a, 3);
    await until('the log is archived', () => manifestIn(store)?.size === 3);
    const withheld: number[] = [];
    const undo = replaceMethod(Payloads.prototype, 'absences', async function (absences, range) {
      if (range.end !== 4) return absences(range);
      undo();
      await this.discardEdited([1]);
      return absences(range);
    });
    replaceMethod(store.content, 'set', (set, name, bytes) => {
      set(name, bytes);
      for (const object of manifestIn(store)!.tail.flatMap(({ objects }) => objects))
        if (object.kind === 'payloads') withheld.push(object.withheld);
      return store.content;
    });
    await add(a, 'later');
    await until('the later event is archived', () => manifestIn(store)?.size === 4);
    expect([Math.max(...withheld), await archivedVictim(store), await hasVictim(a)]).toEqual([0, true, true]);
  }));

it.each([
  ['an open', 3, /payloads/],
  ['a sealed', 300, /-\d+\.payloads$/],
])(
  'serves no edited event of %s segment by its version, and still knows why after a restart',
  (_, size, names) =>
    withTestCluster(async ({ path, start, stop }) => {
      let a = await start('a', { segmentLength: 256 });
      await fill(a, size);
      if (size > 256) await untilSealed(join(path, 'a'));
      const getEvent = async (version: number) => {
        const url = `http://${a.addresses.httpAddr}/events/${version}`;
        const response = await fetch(url, { headers: { 'api-key': OPERATOR_KEY } });
        return { status: response.status, body: await response.text() };
      };
      await edit(join(path, 'a'), START, names);
      // Until the flush that wrote the file has ended, the node serves the original from memory.
      const refusal = await found('the node reads the file', async () => {
        const { status, body } = await getEvent(1);
        if (status !== 200) return status;
        expect(body.includes(Buffer.from(VICTIM).toString('base64'))).toBe(true);
        return undefined;
      });
      expect([refusal, (await getEvent(2)).status, await hasReportedEdit(a)]).toEqual([503, 200, true]);
      await stop(a);
      a = await start('a');
      await until('the edit is known again', () => a.node.health.status().damage[0]?.tampering === 'edited');
    }),
);

it.each([
  ['sealed payloads', 'stopped', /-\d+\.payloads$/, 0, 255],
  ['sealed payloads', 'running', /-\d+\.payloads$/, 0, 255],
  ['open payloads', 'stopped', /^\d+\.payloads$/, 256, 299],
  ['open payloads', 'running', /^\d+\.payloads$/, 256, 299],
  ['open entries', 'stopped', /^\d+\.entries$/, 256, 299],
])('reports and repairs the deleted file with the %s of a %s node', (_, condition, names, first, last) =>
  withTestCluster(async ({ path, start, stop }) => {
    const lines: string[] = [];
    const store = memoryObjectStore();
    const logger = loggerTo((line) => lines.push(line));
    const options = { segmentLength: 256, archive: { store, everyMs: 20 }, logger };
    let a = await start('a', options);
    await fill(a, 300);
    await until('the log is archived', () => manifestIn(store)?.size === 300);
    await untilSealed(join(path, 'a'));
    expect(await repair(a)).toMatchObject({ repaired: 0, tampered: [] });
    if (condition === 'stopped') await stop(a);
    const file = segmentFiles(join(path, 'a'), names).at(-1)!;
    rmSync(file);
    if (condition === 'stopped') a = await start('a', options);
    await until('the node is ready', () => isReady(a));
    expect(await repair(a)).not.toHaveProperty('error');
    expect(await hasReportedEdit(a)).toBe(true);
    expect(await problemsOf(a)).toContain('data-deleted');
    const report = lines.find((line) => line.includes(`${basename(file)} was deleted`));
    expect(report).toContain(`versions ${first} to ${last}`);
    expect(await read(a, [2, 299])).toEqual(['event 2', 'event 299']);
    expect(await repair(a)).toMatchObject({ repaired: 0, tampered: [] });
  }),
);

it('reports a deleted file that a read has found, and names it in the status', () =>
  withTestCluster(async ({ path, start, stop }) => {
    let a = await start('a', { segmentLength: 256 });
    await fill(a, 300);
    await untilSealed(join(path, 'a'));
    await stop(a);
    rmSync(segmentFiles(join(path, 'a'), /-\d+\.payloads$/)[0]!);
    a = await start('a');
    await expect(read(a, [2])).rejects.toMatchObject({ code: 'block-damaged' });
    await until('the deletion is reported', () => hasReportedEdit(a));
    expect((await statusOf(a.node, { software: '' })).warnings).toMatchObject([{ code: 'data-deleted' }]);
  }));

it.each([
  ['payloads', 'the tail', 3, START],
  ['entries', 'the tail', 3, hash.digest(VICTIM)],
  ['payloads', 'a segment', 300, START],
])('reports edited %s in %s of the archive, and takes a flipped bit for decay', (kind, _, size, content) =>
  withTestCluster(async ({ start }) => {
    const lines: string[] = [];
    const store = memoryObjectStore();
    const logger = loggerTo((line) => lines.push(line));
    const a = await start('a', { segmentLength: 256, archive: { store, everyMs: 20 }, logger });
    await fill(a, size);
    await until('the log is archived', () => manifestIn(store)?.size === size);
    async function change(alter: (bytes: Uint8Array) => Uint8Array): Promise<string> {
      const [name, bytes] = await found('one object has the content', () => {
        const all = [...store.content].filter(
          ([key, one]) => key.startsWith(kind) && editedCopy(one, content),
        );
        return all.length === 1 ? all[0] : undefined;
      });
      store.content.set(name, alter(bytes));
      return name;
    }
    await change((bytes) => bytes.with(9, bytes[9]! ^ 1));
    expect(await repair(a)).toMatchObject({ repaired: 1, tampered: [] });
    expect(await hasReportedEdit(a)).toBe(false);
    const name = await change((bytes) => editedCopy(bytes, content)!);
    expect(await repair(a)).toMatchObject({ repaired: 1, tampered: [{ name, tampering: 'edited' }] });
    expect([await hasReportedEdit(a), await archivedVictim(store)]).toEqual([true, true]);
    expect(lines.find((line) => line.includes(`${name} was edited`))).toContain('can write to the archive');
    expect(a.node.health.status().damage).toEqual([]);
    expect(await problemsOf(a)).toContain('data-edited');
  }),
);
