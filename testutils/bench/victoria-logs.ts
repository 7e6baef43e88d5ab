// Starts VictoriaLogs for a benchmark, with the events of an NDJSON file.
import assert from 'node:assert/strict';
import { createReadStream, existsSync, rmSync, writeFileSync } from 'node:fs';
import { findProgram } from '../e2e/harness/find-program.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { freePort } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { sumOf, untilIdle } from './machine.ts';

/** Returns undefined if VictoriaLogs is not installed. */
export async function startVictoriaLogs(
  processes: Processes,
  path: string,
  ndjson: string,
  timeField: string,
) {
  const executable = findProgram('victoria-logs');
  if (executable === undefined) return undefined;
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    `-httpListenAddr=${address}`,
    `-storageDataPath=${path}`,
    '-retentionPeriod=100y',
    '-futureRetention=100y',
  ];
  if (!existsSync(`${path}.done`)) rmSync(path, { recursive: true, force: true });
  const child = processes.start(flags, { executable, onLine: () => undefined });
  async function post(route: string, body?: Uint8Array | URLSearchParams): Promise<string> {
    const response = await fetch(`http://${address}${route}`, { method: 'POST', body: body ?? null });
    const text = await response.text();
    assert(response.ok, text);
    return text;
  }
  await until('VictoriaLogs listens', () => post('/health').then(Boolean, () => false), 60_000);
  if (!existsSync(`${path}.done`)) {
    let rest = Buffer.alloc(0);
    for await (const chunk of createReadStream(ndjson, { highWaterMark: 8 * 2 ** 20 })) {
      const bytes = Buffer.concat([rest, chunk as Buffer]);
      rest = bytes.subarray(bytes.lastIndexOf('\n') + 1);
      await post(
        `/insert/jsonline?_msg_field=message&_time_field=${timeField}`,
        bytes.subarray(0, bytes.length - rest.length),
      );
    }
    await post('/internal/force_flush');
  }
  await untilIdle(child.pid);
  return {
    async count(query: string): Promise<number> {
      const lines = await post('/select/logsql/query', new URLSearchParams({ query }));
      return sumOf(Array.from(lines.matchAll(/"n":"(\d+)"/g), ([, count]) => count));
    },
    /** Reads the newest matches, and returns their number. */
    async page(query: string, limit: string): Promise<number> {
      const lines = await post('/select/logsql/query', new URLSearchParams({ query, limit }));
      return lines.split('\n').length - 1;
    },
    /** Only a clean stop makes the data durable. */
    async stop(): Promise<void> {
      await child.kill('SIGTERM');
      writeFileSync(`${path}.done`, '');
    },
  };
}
