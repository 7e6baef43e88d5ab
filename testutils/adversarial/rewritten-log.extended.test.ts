// The attacks of rewritten-log.test.ts with real programs: a node on a bucket with Object Lock, and
// the timestamp recipe of docs/guides/audit.md with a local timestamp authority. The scripts
// delete .config, because the stored head would expose the rewrite too.
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { collect } from '../../src/server/archive/store/object-store.suite.ts';
import { openBucket } from '../../src/server/archive/store/s3.ts';
import { findProgram } from '../e2e/harness/find-program.ts';
import { noObjectStore, startObjectStore } from '../e2e/harness/object-store.ts';
import { runTutorial } from '../e2e/harness/tutorial.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { publishLog } from '../fixtures/publish-log.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { signedLog } from '../fixtures/signed-log.ts';
import { withTempDir } from '../fixtures/temp.ts';

itUnless(noObjectStore)(
  'Object Lock exposes an operator who rewrites a small log and its bucket',
  async () => {
    const server = await startObjectStore();
    const store = openBucket(server.bucket('log', 'locked'));
    const variables = Object.entries(server.env).map(([name, value]) => `export ${name}=${value}\n`);
    const runLog = (payment: string) => `${variables.join('')}
    rm -rf data .config
    qed start -p data -y log.pem --archive 's3://locked/log?lock=1d' --archive-every 0.1 >&2 &
    until curl -sf -o /dev/null http://127.0.0.1:8800/readyz; do kill -0 $!; sleep 0.1; done
    for event in '${payment}' logout; do curl -fsS -o /dev/null --json "{\\"event\\":\\"$event\\"}" http://127.0.0.1:8800/events; done
    kill $!; wait
    qed audit s3://locked/log --trust log.pem.pub || echo "exit $?"`;
    try {
      await server.send('locked', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
      await withTempDir(async (cwd) => {
        const first = await runTutorial(cwd, `qed generate keypair -o log.pem\n${runLog('pay 900')}`);
        expect(first.stdout).toMatch(
          /Object Lock protects [12], written from .* covering 2 entries.*Verify: OK/s,
        );

        for (const name of await collect(store.list(''))) {
          const isRemoved = await store.remove(name);
          expect([name, isRemoved]).toEqual([name, !name.startsWith('checkpoints/')]);
          if (!isRemoved) await server.send('locked', { method: 'DELETE', key: `log/${name}` });
        }
        expect(await collect(store.list(''))).toEqual([]);
        const second = await runTutorial(cwd, runLog('pay 9'));
        expect(second.stdout).toMatch(
          /differs from that of checkpoints\/.* \(version .*Evidence is in.*exit 1/s,
        );
      });
    } finally {
      await store.close();
      await server.close();
    }
  },
);

const TSA_CONFIG = `[tsa]
default_tsa = local
[local]
serial = serial
signer_cert = tsa-ca.pem
signer_key = tsa.key
signer_digest = sha256
default_policy = 1.2.3.4
digests = sha256
`;
const TSA_CERTIFICATE = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=tsa
  -addext extendedKeyUsage=critical,timeStamping -keyout tsa.key -out tsa-ca.pem`;

itUnless(!findProgram('openssl') && 'there is no openssl')('the guide timestamps a checkpoint', () =>
  withTempDir(async (cwd) => {
    const openssl = (args: string) => execFileSync('openssl', args.split(/\s+/), { cwd, stdio: 'pipe' });
    const page = readFileSync(new URL('../../docs/guides/audit.md', import.meta.url), 'utf8');
    const section = page.slice(page.indexOf('### Save a checkpoint'));
    const [save, , stamp, check] = Array.from(
      section.matchAll(/^```bash\n(.*?)\n```$/gms),
      ([, block]) => block!,
    );
    const logOf = (event: string) => signedLog([payloadRequest([event])]);
    await publishLog(openDirectory(join(cwd, 'archive')), logOf('pay 900'));
    await publishLog(openDirectory(join(cwd, 'rewritten')), logOf('pay 9'));
    writeFileSync(join(cwd, 'log.pub'), `${logOf('any').signer.vkey}\n`);
    writeFileSync(join(cwd, 'tsa.cnf'), TSA_CONFIG);
    openssl(TSA_CERTIFICATE);
    const authority = createServer((request, response) => {
      void buffer(request).then((query) => {
        writeFileSync(join(cwd, 'received.tsq'), query);
        return response.end(openssl('ts -reply -config tsa.cnf -queryfile received.tsq'));
      });
    }).listen(0, '127.0.0.1');
    await once(authority, 'listening');
    try {
      const url = `TSA_URL=http://127.0.0.1:${(authority.address() as AddressInfo).port}`;
      const { stdout } = await runTutorial(cwd, [url, save, stamp, check].join('\n'));
      expect(stdout).toMatch(/Verification: OK\nTime stamp: .*has the same history.*Verify: OK/s);
    } finally {
      authority.close();
    }

    const rewrite = runTutorial(cwd, `rm -rf archive .config; mv rewritten archive\n${check}`);
    await expect(rewrite).rejects.toHaveProperty(
      'stdout',
      expect.stringContaining('The log has signed both'),
    );
    // Replacing the checkpoint too invalidates the timestamp.
    writeFileSync(join(cwd, 'may.checkpoint'), logOf('pay 9').signedSnapshot(0).checkpoint);
    await expect(runTutorial(cwd, check!)).rejects.toHaveProperty('stdout', 'Verification: FAILED\n');
  }),
);
