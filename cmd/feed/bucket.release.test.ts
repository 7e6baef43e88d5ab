// Follows the guide with moto, which checks signatures, permissions and trust policies.
import { execFile, spawnSync } from 'node:child_process';
import { readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { createClient } from '../../src/client/index-node.ts';
import { findProgram } from '../../testutils/e2e/harness/find-program.ts';
import { REGION, startObjectStore } from '../../testutils/e2e/harness/object-store.ts';
import { withAwsEnv } from '../../testutils/fixtures/feed-bucket.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { describeUnless } from '../../testutils/fixtures/prerequisites.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const moto = findProgram('moto_server');
const hasDuckDb = spawnSync('python3', ['-c', 'import duckdb']).status === 0;

// moto checks a trust policy only within one account, and matches only a user as its principal.
// So the prefix `own-` stands for the provider's account.
const GUIDE = readFileSync(new URL('../../docs/guides/feed-bucket.md', import.meta.url).pathname, 'utf8')
  .replace('111111111111:role/*', '111111111111:role/own-*')
  .replaceAll(/1{12}|2{12}/g, '123456789012')
  .replace('role/qed-feed', 'user/qed-feed');
const blocks = (language: string) =>
  GUIDE.split('```')
    .filter((part) => part.startsWith(`${language}\n`))
    .map((part) => part.slice(language.length).trim());

/** In IAM, StringEquals is false for an absent key. In moto it is true, unless corrected. */
const SERVE = `from moto.iam.policy_conditions import TrustCondition
from moto.server import main
verify = TrustCondition.verify_condition
TrustCondition.verify_condition = lambda self, values: bool(values) and verify(self, values)
main()`;
const SET_UP = `import boto3, json, sys
own, trust, permission = sys.argv[1:4]
iam = boto3.client('iam')
iam.create_user(UserName='qed-feed')
iam.put_user_policy(UserName='qed-feed', PolicyName='own', PolicyDocument=own)
careless = json.loads(trust)
del careless['Statement'][0]['Condition']
for name, policy in [('audit-writer', trust), ('own-writer', trust), ('careless', json.dumps(careless))]:
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy)
    iam.put_role_policy(RoleName=name, PolicyName='write', PolicyDocument=permission)
boto3.client('s3').create_bucket(Bucket='acme-audit')
key = iam.create_access_key(UserName='qed-feed')['AccessKey']
print(key['AccessKeyId'], key['SecretAccessKey'])`;
const DOWNLOAD = `import boto3, os
os.mkdir('events')
for item in boto3.resource('s3').Bucket('acme-audit').objects.all():
    item.Object().download_file(item.key)`;
const QUERY = 'import duckdb, sys; print(*[row[1] for row in duckdb.execute(sys.argv[1]).fetchall()])';

describeUnless(
  (!moto && 'there is no moto_server: install moto in a virtual environment') ||
    (!hasDuckDb && 'Python has no duckdb'),
)('moto', () => {
  it("delivers with the guide's policies, and only to the tenant's own role", async () => {
    const python = join(dirname(realpathSync(moto!)), 'python3');
    const aws = await startObjectStore((_, port) => ({
      program: python,
      args: ['-c', SERVE, '-p', String(port)],
    }));
    const endpoint = aws.env['AWS_ENDPOINT_URL']!;
    const authorizeAfter = (requests: string) =>
      fetch(`${endpoint}/moto-api/reset-auth`, { method: 'POST', body: requests }).then((response) =>
        response.text(),
      );
    await withMemoryServer(async ({ url, vkey, directory }) => {
      const run = async (program: string, ...args: string[]) =>
        (
          await promisify(execFile)(program, ['-c', ...args], {
            cwd: directory,
            env: { ...process.env, ...aws.env, AWS_DEFAULT_REGION: REGION },
          })
        ).stdout.trim();
      const qed = (line: string) => runQed(`${line} --trust ${vkey}`.split(' '));
      const [id = '', secret = ''] = (await run(python, SET_UP, ...blocks('json'))).split(' ');
      await authorizeAfter('0');

      const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
      await client.addBulk(['one', 'two'], { tenant: 'acme' });
      await client.add('foreign', { tenant: 'globex' });
      const feeds = [
        {},
        { name: 'thief', tenant: 'globex', externalId: 'globex-0123456789' },
        { name: 'careless', roleArn: 'arn:aws:iam::123456789012:role/careless' },
        { name: 'own', roleArn: 'arn:aws:iam::123456789012:role/own-writer' },
        { name: 'outside', url: 's3://acme-audit/other' },
      ].map((change) => ({
        ...(JSON.parse(blocks('json')[3]!) as object),
        endpoint,
        start: 'beginning',
        ...change,
      }));
      writeFileSync(`${directory}/list`, JSON.stringify({ feeds }));
      await withAwsEnv(
        { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_ENDPOINT_URL_STS: endpoint },
        async () => {
          const { out } = await qed(
            `feed --once --list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1 -e ${url} -k ${API_KEY}`,
          );
          expect(out).toMatch(
            /^thief: .*cannot be assumed.*\ncareless: .*does not require.*\nown: .*\noutside: .*AccessDenied.*\n$/,
          );
        },
      );

      await authorizeAfter('inf');
      await run(python, DOWNLOAD);
      expect(await run('python3', QUERY, ...blocks('sql'))).toBe('one two');
      await run('sh', /^find .*/m.exec(GUIDE)![0]);
      expect(await qed(`verify ${directory}/feed.ndjson --compare ${url}`)).toMatchObject({ exitCode: 0 });
    }).finally(aws.close);
  }, 240_000);
});
