// Runs VictoriaLogs for a benchmark, with its default settings and all events in one stream.
import assert from 'node:assert/strict';
import { createReadStream, existsSync, rmSync, writeFileSync } from 'node:fs';
import { findProgram } from '../e2e/harness/find-program.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { freePort } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { sumOf, untilIdle } from './machine.ts';
import { bytesUnder } from './servers.ts';

export type VictoriaLogs = NonNullable<Awaited<ReturnType<typeof startVictoriaLogs>>>;

/** Returns undefined if VictoriaLogs is not installed. */
export async function startVictoriaLogs(processes: Processes, path: string, timeField: string) {
  const executable = findProgram('victoria-logs');
  if (executable === undefined) return undefined;
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    `-httpListenAddr=${address}`,
    `-storageDataPath=${path}`,
    '-retentionPeriod=100y',
    '-futureRetention=100y',
  ];
  async function post(route: string, body?: Uint8Array | URLSearchParams): Promise<string> {
    const response = await fetch(`http://${address}${route}`, { method: 'POST', body: body ?? null });
    const text = await response.text();
    assert(response.ok, text);
    return text;
  }
  const start = async () => {
    const started = processes.start(flags, { executable, onLine: () => undefined });
    await until('VictoriaLogs listens', () => post('/health').then(Boolean, () => false), 60_000);
    return started;
  };
  let child = await start();
  return {
    /** Resolves before the events are durable or searchable. */
    insert: (ndjson: Uint8Array) =>
      post(`/insert/jsonline?_msg_field=message&_time_field=${timeField}`, ndjson),
    /** Makes the inserted events searchable. */
    flush: () => post('/internal/force_flush'),
    /** With a limit, the rows are the newest matches. */
    async rows(query: string, limit?: string): Promise<Record<string, string>[]> {
      const text = await post(
        '/select/logsql/query',
        new URLSearchParams({ query, ...(limit && { limit }) }),
      );
      const lines = text.split('\n').filter(Boolean);
      return lines.map((line) => JSON.parse(line) as Record<string, string>);
    },
    pid: () => child.pid,
    stop: (signal: 'SIGTERM') => child.kill(signal),
    restart: async () => void (child = await start()),
    diskBytes: () => bytesUnder(path),
  };
}

/** Starts it with the events of an NDJSON file, unless an earlier run has loaded them. */
export async function loadedVictoriaLogs(
  processes: Processes,
  path: string,
  ndjson: string,
  timeField: string,
) {
  const isLoaded = existsSync(`${path}.done`);
  if (!isLoaded) rmSync(path, { recursive: true, force: true });
  const victoria = await startVictoriaLogs(processes, path, timeField);
  if (!victoria) return undefined;
  if (!isLoaded) {
    let rest = Buffer.alloc(0);
    for await (const chunk of createReadStream(ndjson, { highWaterMark: 8 * 2 ** 20 })) {
      const bytes = Buffer.concat([rest, chunk as Buffer]);
      rest = bytes.subarray(bytes.lastIndexOf('\n') + 1);
      await victoria.insert(bytes.subarray(0, bytes.length - rest.length));
    }
    await victoria.flush();
  }
  await untilIdle(victoria.pid());
  return {
    /** Adds up the field `n` of the rows. */
    count: async (query: string) => sumOf((await victoria.rows(query)).map(({ n }) => n)),
    /** Only a clean stop makes the data durable. */
    async stop(): Promise<void> {
      await victoria.stop('SIGTERM');
      writeFileSync(`${path}.done`, '');
    },
  };
}
