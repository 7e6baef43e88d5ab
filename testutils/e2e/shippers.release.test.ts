// Runs real shippers with the configurations of docs/guides/ingestion.md, through a restart of the
// log. Only the port, the directories and the size of a queue are substituted.
import { generateKeyPairSync } from 'node:crypto';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Agent, request } from 'undici';
import { decodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { EVENT_BYTES_MAX } from '../../src/core/protocol/limits.ts';
import { startServer } from '../../src/server/api/server.ts';
import { anyPort, serverOptions } from '../fixtures/servers.ts';
import { freePort } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { openEtcd } from './harness/etcd.ts';
import { findProgram } from './harness/find-program.ts';
import { withProcesses, type Processes } from './harness/processes.ts';

const PAGE = readFileSync(new URL('../../docs/guides/ingestion.md', import.meta.url), 'utf8');

interface Context {
  readonly processes: Processes;
  readonly directory: string;
  /** The code blocks of the shipper's section. */
  readonly blocks: readonly string[];
  /** Writes a file in the directory and returns its path. */
  readonly write: (name: string, content: string | Buffer) => string;
  readonly onEnd: (cleanup: () => Promise<void>) => void;
}

interface Shipper {
  /** Produces more records, and returns all that were produced so far. */
  readonly produce: (phase: string) => string[] | Promise<string[]>;
  /** The record that an event's payload contains. */
  readonly recordOf: (payload: string) => string;
}

testShipper(
  'Kubernetes',
  ['kube-apiserver', 'etcd'],
  async ({ processes, directory, blocks, write, onEnd }) => {
    const [flags, policy, webhook] = blocks;
    write('audit-policy.yaml', policy!);
    write('audit-webhook.yaml', webhook!);
    const etcd = await openEtcd();
    onEnd(etcd.close);
    // One URL below is too long for HTTP/2.
    const dispatcher = new Agent({ allowH2: false, connect: { rejectUnauthorized: false } });
    onEnd(() => dispatcher.destroy());
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const key = write('accounts.pem', privateKey.export({ type: 'sec1', format: 'pem' }));
    const port = await freePort();
    const auditFile = write('audit.log', '');
    processes.start(
      `${flags!.replaceAll('/etc/kubernetes', directory)} --audit-log-path=${auditFile}
    --etcd-servers=${etcd.url} --cert-dir=${directory} --secure-port=${port} --bind-address=127.0.0.1
    --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-account-issuer=test
    --service-account-key-file=${key} --service-account-signing-key-file=${key}
    --token-auth-file=${write('tokens.csv', 'secret,alice,1,system:masters\n')}`,
      { executable: findProgram('kube-apiserver') },
    );
    async function call(path: string, json?: object): Promise<number> {
      const { statusCode, body } = await request(`https://127.0.0.1:${port}${path}`, {
        dispatcher,
        headers: { authorization: 'Bearer secret', 'content-type': 'application/json' },
        ...(json && { method: 'POST', body: JSON.stringify(json) }),
      });
      await body.dump();
      return statusCode;
    }
    await until(
      'kube-apiserver is ready',
      async () => (await call('/readyz').catch(() => 0)) === 200,
      120_000,
    );
    // Unlike the lines of the file, the items of an EventList have no type fields.
    const recordOf = (text: string) => text.replace('"kind":"Event","apiVersion":"audit.k8s.io/v1",', '');
    return {
      recordOf,
      async produce(phase) {
        for (let i = 1; i <= 20; i++) {
          expect(await call('/api/v1/namespaces', { metadata: { name: `${phase}-${i}` } })).toBe(201);
          // Escaping makes this record too large. It must not take the rest of its batch with it.
          if (i === 10) await call(`/version?${'&'.repeat(EVENT_BYTES_MAX / 5)}`);
        }
        await until('the last request is audited', () => linesOf(auditFile).join().includes(`"${phase}-20"`));
        return linesOf(auditFile)
          .map(recordOf)
          .filter(({ length }) => length <= EVENT_BYTES_MAX);
      },
    };
  },
);

testShipper('syslog-ng', ['syslog-ng'], ({ processes, directory, blocks, write }) => {
  // Escaped, these lines exceed the size limit of a request.
  const input = write('input.log', `${'\x01'.repeat(60_000)}\n`.repeat(50));
  const source = `source s_src { file("${input}" flags(no-parse) follow-freq(0.1)); };`;
  const destination = blocks[0]!.replace('/var/lib/syslog-ng', directory);
  const config = write('syslog-ng.conf', `@version: 3.38\n${source}\n${destination}`);
  processes.start(
    `--foreground --stderr --no-caps --cfgfile=${config} --persist-file=${directory}/persist
    --pidfile=${directory}/pid --control=${directory}/control`,
    { executable: findProgram('syslog-ng') },
  );
  return fileShipper(input, 'message', 'fields');
});

// `.ci/run release` builds the program from harness/collector.
testShipper('OpenTelemetry Collector', ['qed-test-collector'], ({ processes, directory, blocks, write }) => {
  const input = write('input.log', '');
  const config = blocks[0]!
    .replace('/var/lib/otelcol', join(directory, 'storage'))
    .replace('/var/log/app', directory)
    // A request has up to 100 lines, so a short outage overflows this queue.
    .replace(/queue_size: \d+/, 'queue_size: 2');
  processes.start(['--config', write('collector.yaml', config)], {
    executable: findProgram('qed-test-collector'),
  });
  return fileShipper(input, 'body', 'attributes');
});

testShipper('OpenTelemetry SDK', [], ({ processes, blocks, write }) => {
  const input = write('input.log', '');
  const exports = [...blocks[0]!.matchAll(/^export (\w+)=(.*)$/gm)];
  processes.start([input], {
    script: fileURLToPath(new URL('harness/otel-child.js', import.meta.url)),
    env: Object.fromEntries(exports.map(([, name, value]) => [name!, value!])),
  });
  return fileShipper(input, 'body');
});

function linesOf(path: string): string[] {
  return readFileSync(path, 'utf8').split('\n').slice(0, -1);
}

/**
 * A shipper that follows a file and sends each line in a field of a JSON object. Every second line
 * is JSON, which must also arrive parsed if there is a `parsedField`.
 */
function fileShipper(path: string, field: string, parsedField?: string): Shipper {
  return {
    recordOf(payload) {
      const record = JSON.parse(payload) as Record<string, string>;
      const line = record[field]!;
      if (parsedField !== undefined && line.startsWith('{'))
        expect(record[parsedField]).toMatchObject(JSON.parse(line) as object);
      return line;
    },
    produce(phase) {
      const texts = Array.from({ length: 300 }, (_, i) => `${phase}: "zoë" paid ${i}`);
      appendFileSync(path, texts.map((text) => `${text}\n${JSON.stringify({ text })}\n`).join(''));
      return linesOf(path);
    },
  };
}

function testShipper(
  heading: string,
  programs: readonly string[],
  start: (context: Context) => Shipper | Promise<Shipper>,
): void {
  const name = `${heading} delivers every record through a restart of the log`;
  const missing = programs.find((program) => findProgram(program) === undefined);
  if (missing !== undefined) {
    it.skip(`${name}: ${missing} is not installed`, () => undefined);
    return;
  }
  it(name, () =>
    withProcesses(async (processes, directory) => {
      const port = await freePort();
      const section = PAGE.split(`\n### ${heading}\n`)[1]!.split('\n##')[0]!.replaceAll(':8800', `:${port}`);
      const blocks = [...section.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, block]) => block!);
      function write(file: string, content: string | Buffer): string {
        writeFileSync(join(directory, file), content);
        return join(directory, file);
      }
      const cleanups: (() => Promise<void>)[] = [];
      const onEnd: Context['onEnd'] = (cleanup) => void cleanups.push(cleanup);
      try {
        await shipThroughRestart(join(directory, 'log'), port, () =>
          start({ processes, directory, blocks, write, onEnd }),
        );
      } finally {
        for (const cleanup of cleanups) await cleanup();
      }
    }),
  );
}

/** The log runs in-process, so that it restarts within the shippers' retry limits under load. */
async function shipThroughRestart(
  path: string,
  port: number,
  start: () => Shipper | Promise<Shipper>,
): Promise<void> {
  const options = serverOptions(path, {
    http: { ...anyPort, address: { host: '127.0.0.1', port } },
    access: () => ({ keys: [singleKey('my-key')] }),
  });
  let server = await startServer(options);
  try {
    const { produce, recordOf } = await start();
    async function expectDelivery(phase: string): Promise<void> {
      const missing = new Set(await produce(phase));
      let next = 0;
      await until(`all ${missing.size} records are logged ${phase} the restart`, async () => {
        const { version = -1, payloads } = server.node.reader;
        const rows = await payloads(Array.from({ length: version + 1 - next }, () => next++));
        for (const row of rows) missing.delete(recordOf(decodeUtf8(row!.payload)!));
        return missing.size === 0;
      });
    }
    await expectDelivery('before');
    await server.close();
    await Promise.all([failDelivery(port), produce('during')]);
    server = await startServer(options);
    await expectDelivery('after');
  } finally {
    await server.close();
  }
}

/** Resets connections until one request has failed, so that the shipper must retry. */
async function failDelivery(port: number): Promise<void> {
  let hasFailed = false;
  const listener = createServer((socket) => {
    socket
      .on('error', () => undefined)
      .once('data', () => {
        socket.resetAndDestroy();
        hasFailed = true;
      });
  }).listen(port, '127.0.0.1');
  await until('the shipper sends during the outage', () => hasFailed).finally(() => listener.close());
}
