import { withAwsEnv } from '../../../../testutils/fixtures/feed-bucket.ts';
import { parseList } from '../list.ts';

const ENTRY = {
  name: 'a',
  tenant: 'acme',
  start: 'now',
  url: 's3://audit/in/',
  region: 'eu-west-1',
  roleArn: 'arn:aws:iam::222222222222:role/writer',
  externalId: 'hidden-0123456789',
};
const parse = (...changes: object[]) =>
  parseList(Buffer.from(JSON.stringify({ feeds: changes.map((change) => ({ ...ENTRY, ...change })) })));

it.each([
  [{ roleArn: null }, 'requires either'],
  [{ externalId: null }, 'requires either'],
  [{ accessKeyId: 'hidden', secretAccessKey: 'hidden' }, 'requires either'],
  [{ roleArn: null, accessKeyId: 'hidden' }, 'requires either'],
  [{ roleArn: null, accessKeyId: 'hidden\nx', secretAccessKey: 'hidden' }, '"accessKeyId" must be'],
  [{ externalId: 'hidden' }, '"externalId" must be'],
  [{ roleArn: 'arn:aws:iam::222222222222:root' }, '"roleArn" must be'],
  [{ region: null }, 'requires its region'],
  [{ region: 'hidden.example/' }, '"region" must be'],
  [{ region: 's3-us-west-1' }, 'requires its region'],
  [{ endpoint: 'https://a:hidden@store.example' }, '"endpoint" must be'],
  [{ endpoint: 'https://store.example/?hidden' }, '"endpoint" must be'],
  [{ endpoint: 'https://store.example:99999' }, '"endpoint" must be'],
  [{ stsEndpoint: 'https://hidden.example' }, 'no members but'],
  [{ url: 's3://audit/../hidden' }, 's3://bucket/prefix'],
  [{ url: 's3://audit/hidden?lock=1d' }, 's3://bucket/prefix'],
  [{ url: `s3://audit/${'hidden'.repeat(200)}` }, 's3://bucket/prefix'],
  [{ url: 's3://xn--a' }, 'name of the bucket'],
  [{ url: 'https://siem.example' }, '"region" requires'],
  [{ format: 'otlp' }, 'only the format ndjson'],
  [{ headers: { 'x-amz-copy-source': 'hidden' } }, 'no headers'],
])('rejects a bad bucket without quoting it (%#)', (change, problem) => {
  const { invalid } = parse(change);
  expect(invalid[0]?.problem).toContain(problem);
  expect(invalid[0]?.problem).not.toContain('hidden');
});

it('inherits no AWS setting', () =>
  withAwsEnv({ AWS_ENDPOINT_URL: 'https://ours.example', AWS_REGION: 'us-west-2' }, () => {
    expect(parse({}, { name: 'b', region: null, endpoint: 'https://store.example/' }).valid).toMatchObject([
      { pace: 'bucket', destination: { url: 'https://audit.s3.eu-west-1.amazonaws.com/in/' } },
      { destination: { url: 'https://store.example/audit/in/', region: 'us-east-1' } },
    ]);
    return Promise.resolve();
  }));

it('lets only the feeds of one tenant share an external ID', () => {
  expect(parse({}, { name: 'b' }).invalid).toEqual([]);
  expect(parse({}, { name: 'b', tenant: 'globex' }, { name: 'c', externalId: 'c'.repeat(16) })).toMatchObject(
    { valid: [{ name: 'c' }], invalid: [{ name: 'a' }, { name: 'b' }] },
  );
});
