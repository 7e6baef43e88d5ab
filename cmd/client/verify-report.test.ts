import { readFileSync, writeFileSync } from 'node:fs';
import { fetchTransport } from '../../src/client/transport/transport.ts';
import { API_KEY, useMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const withLog = useMemoryServer();

function qed({ directory, url, vkey }: MemoryServer, line: string) {
  const words = line.split(' ').map((word) => word.replace('DIR', directory));
  return runQed([...words, '-e', url, '-k', API_KEY, '--trust', vkey], {
    network: { transport: fetchTransport() },
  });
}

async function report(log: MemoryServer, flags = '') {
  const { exitCode } = await qed(log, `verify DIR/proof --report DIR/report.html${flags}`);
  return { exitCode, html: readFileSync(`${log.directory}/report.html`, 'utf8') };
}

beforeAll(() => withLog(async (log) => expect((await qed(log, 'add <b>paid --label a:1')).exitCode).toBe(0)));

it.each([
  ['search paid', /Partial: 1 event is authentic; others may be missing[^]*Query[^]*&lt;b&gt;paid/],
  ['search label:a:1', /1 event of a query[^]*&lt;b&gt;paid/],
  ['search --system', /complete and unchanged[^]*&lt;b&gt;paid/],
  ['add personal', /Logged at version[^]*Event digest/],
  ['erase --query personal --reason r17 --yes', /1 logged erasure[^]*r17[^]*credential local:default/],
])('reports the proof of %s', (command, expected) =>
  withLog(async (log) => {
    await qed(log, `${command} --save DIR/proof`);
    const { exitCode, html } = await report(log);
    expect(html).toMatch(expected);
    expect([exitCode, html.includes('verdict verified')]).toEqual([0, command !== 'search paid']);
  }),
);

it('replaces an earlier report, without events, unless the file is verified', () =>
  withLog(async (log) => {
    async function outcome(flags?: string) {
      const { exitCode, html } = await report(log, flags);
      return [exitCode, /"verdict (\w+)"/.exec(html)![1], html.includes('<pre>')];
    }
    await qed(log, 'search paid --save DIR/proof');
    expect(await outcome()).toEqual([0, 'incomplete', true]);
    expect(await outcome(' --query paid')).toEqual([2, 'incomplete', false]);
    const path = `${log.directory}/proof`;
    writeFileSync(path, readFileSync(path, 'utf8').replace('<b>paid', '<b>owed'));
    expect(await outcome()).toEqual([1, 'failed', false]);
    expect((await qed(log, 'verify DIR/proof --report DIR/no/report.html')).exitCode).toBe(1);
    expect((await qed(log, 'verify DIR/proof --report DIR/proof')).err).toContain('not an HTML file');
  }));

it.each(['DIR', 's3://bucket/log', 'http://log:8800'])('names qed audit for %s', (target) =>
  withLog(async (log) => expect((await qed(log, `verify ${target}`)).err).toContain('qed audit')),
);
