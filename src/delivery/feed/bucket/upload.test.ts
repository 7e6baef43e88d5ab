import { type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { withAwsEnv, withListener } from '../../../../testutils/fixtures/feed-bucket.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';
import { FIRST_TRUST } from '../../../../testutils/relations/cases.ts';
import { guardAddresses } from '../address-guard.ts';
import { parseList } from '../list.ts';
import { createPoster, type Delivery } from '../post.ts';

type Reply = readonly [status: number, body: string, headers?: Record<string, string>] | 'hang';

const ID = 'acme-0123456789abcdef';
const ENTRY = {
  name: 'a',
  tenant: 'acme',
  start: 'now',
  url: 's3://audit/in',
  roleArn: 'arn:aws:iam::222222222222:role/writer',
  externalId: ID,
};
const KEYS = { roleArn: null, accessKeyId: 'THEIRS', secretAccessKey: 'x' };
const failure = (status: number, code: string): Reply => [
  status,
  `<Error><Code>${code}</Code><Message>TOKEN</Message></Error>`,
];
const DENIED = failure(403, 'AccessDenied');
const GRANTED: Reply = [
  200,
  `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE</AccessKeyId>
  <SecretAccessKey>x</SecretAccessKey><SessionToken>TOKEN</SessionToken></Credentials></AssumeRoleResult></AssumeRoleResponse>`,
];

interface Setup {
  readonly sts?: (externalId: string | null) => Reply;
  readonly s3?: Reply;
  readonly timeoutMs?: number;
}

interface Scene {
  /** Returns "delivered", or the kind and the message of the refusal. */
  readonly post: (entry?: object, delivery?: Partial<Delivery>, signal?: AbortSignal) => Promise<string>;
  readonly uploads: IncomingMessage[];
  readonly assumptions: IncomingMessage[];
  readonly logged: string[];
}

function withAws(
  {
    sts = (id) => (id === ID ? GRANTED : DENIED),
    s3 = [200, '', { etag: '"1"' }],
    timeoutMs = 20_000,
  }: Setup,
  work: (scene: Scene) => Promise<void>,
): Promise<void> {
  const seen: Omit<Scene, 'post'> = { uploads: [], assumptions: [], logged: [] };
  return withListener(
    (request, response) =>
      void text(request).then(
        (body) => {
          const isSts = request.url === '/sts/';
          (isSts ? seen.assumptions : seen.uploads).push(request);
          const reply = isSts ? sts(new URLSearchParams(body).get('ExternalId')) : s3;
          if (reply !== 'hang') response.writeHead(reply[0], reply[2]).end(reply[1]);
        },
        () => undefined,
      ),
    (endpoint) => {
      const logger = loggerTo((line) => seen.logged.push(line));
      const poster = createPoster(timeoutMs, {
        trust: FIRST_TRUST,
        logger,
        resolve: guardAddresses(['127.0.0.1']),
      });
      const post: Scene['post'] = async (entry, delivery, signal = new AbortController().signal) => {
        const { valid } = parseList(
          Buffer.from(JSON.stringify({ feeds: [{ ...ENTRY, endpoint, ...entry }] })),
        );
        const { refusal } = await poster.post(
          valid[0]!.destination,
          {
            events: [Uint8Array.of(1)],
            first: 9,
            last: 10,
            checkpoint: undefined,
            freshUntil: Infinity,
            ...delivery,
          },
          signal,
        );
        return refusal ? `${refusal.kind}: ${refusal.message}` : 'delivered';
      };
      const env = {
        AWS_ACCESS_KEY_ID: 'OURS',
        AWS_SECRET_ACCESS_KEY: 'x',
        AWS_ENDPOINT_URL_STS: `${endpoint}/sts`,
      };
      return withAwsEnv(env, () => work({ post, ...seen })).finally(poster.close);
    },
  );
}

const signers = (requests: readonly IncomingMessage[]) =>
  requests.map(({ headers }) => /Credential=(\w+)/.exec(headers.authorization!)![1]);

function advance(minutes: number): void {
  const later = Date.now() + minutes * 60_000;
  jest.spyOn(Date, 'now').mockReturnValue(later);
}

afterEach(() => jest.restoreAllMocks());

it('repeats a name only for the same content', () =>
  withAws({}, async ({ post, uploads }) => {
    for (const byte of [1, 1, 2]) await post(KEYS, { events: [Uint8Array.of(byte)] });
    const [first, same, other] = uploads.map(({ method, url }) => `${method} ${url}`);
    expect(first).toMatch(/^PUT \/audit\/in\/0000-0{15}9-0{14}10-[\da-f]{32}\.ndjson\.gz$/);
    expect(same).toBe(first);
    expect(other).not.toBe(first);
  }));

it('signs only for STS with the credentials of the process, and lends no session to another tenant', () =>
  withAws({}, async ({ post, uploads, assumptions }) => {
    for (const entry of [KEYS, {}, {}]) expect(await post(entry)).toBe('delivered');
    expect(signers(assumptions)).toEqual(['OURS', 'OURS', 'OURS']);
    expect(await post({ externalId: 'globex-0123456789' })).toContain(
      'permanent: The role cannot be assumed',
    );
    expect(signers(uploads)).toEqual(['THEIRS', 'ROLE', 'ROLE']);
  }));

it.each<[string, Setup, RegExp]>([
  [
    'the role accepts no ID',
    { sts: (id) => (id === ID || id === null ? GRANTED : DENIED) },
    /^permanent.*does not require/,
  ],
  [
    'the role accepts any ID',
    { sts: (id) => (id === null ? DENIED : GRANTED) },
    /^permanent.*does not require/,
  ],
  [
    'that check is throttled',
    { sts: (id) => (id === ID ? GRANTED : failure(400, 'Throttling')) },
    /^provider/,
  ],
  [
    "the customer has disabled STS's region",
    { sts: () => failure(403, 'RegionDisabledException') },
    /^permanent/,
  ],
  ['STS sends no credentials', { sts: () => [200, ''] }, /^provider/],
  ['STS hangs', { sts: () => 'hang', timeoutMs: 100 }, /^provider/],
])('uploads nothing if %s', (_, setup, answer) =>
  withAws(setup, async ({ post, uploads }) => {
    expect(await post()).toMatch(answer);
    expect(await post()).toMatch(answer);
    expect(uploads).toHaveLength(0);
  }),
);

it("tells only the operator what is wrong with the process's credentials", () =>
  withAws({ sts: () => failure(403, 'InvalidClientTokenId') }, async ({ post, logged }) => {
    expect(await post()).toBe('provider: The provider cannot obtain AWS credentials');
    expect(logged.join()).toContain('InvalidClientTokenId');
    expect(logged.join()).not.toMatch(/acme|writer/);
  }));

it('says that the process has no credentials, which an entry with keys does not need', () =>
  withAws({}, ({ post, logged }) =>
    withAwsEnv({}, async () => {
      expect(await post()).toMatch(/^provider/);
      expect(logged.join()).toContain('the process has none');
      expect(await post(KEYS)).toBe('delivered');
    }),
  ));

it.each<[string, Setup, number]>([
  ['before it expires', {}, 28],
  ['that the bucket refuses', { s3: DENIED }, 0.6],
])('renews a session %s, and checks the role again', (_, setup, minutes) =>
  withAws(setup, async ({ post, assumptions }) => {
    advance(0);
    for (const count of [3, 3, 6]) {
      await post();
      expect(assumptions).toHaveLength(count);
      advance(minutes);
    }
  }),
);

it.each<[string, Setup, number]>([
  ['a session', {}, 3],
  ['a refusal', { sts: () => GRANTED }, 2],
  ['a failure', { sts: () => failure(400, 'Throttling') }, 1],
])('shares %s of STS among the entries of one role, for a while', (_, setup, requests) =>
  withAws(setup, async ({ post, assumptions }) => {
    advance(0);
    await Promise.all(['a', 'b', 'c'].map((name) => post({ name })));
    await post();
    expect(assumptions).toHaveLength(requests);
    advance(setup.sts ? 0.5 : 50);
    await post();
    expect(assumptions).toHaveLength(2 * requests);
  }),
);

it('finishes a shared request to STS when the entry that began it is removed', () => {
  const removal = new AbortController();
  const sts: Setup['sts'] = (id) => {
    removal.abort();
    return id === ID ? GRANTED : DENIED;
  };
  return withAws({ sts }, async ({ post, assumptions }) => {
    const [, other] = await Promise.all([post({}, {}, removal.signal), post()]);
    expect([other, assumptions.length]).toEqual(['delivered', 3]);
  });
});

it('uploads nothing if the events expire while it waits for STS', () =>
  withAws(
    {
      sts: (id) => {
        advance(1);
        return id === ID ? GRANTED : DENIED;
      },
    },
    async ({ post, uploads }) => {
      expect(await post({}, { freshUntil: Date.now() + 90_000 })).toMatch(/^expired/);
      expect(uploads).toHaveLength(0);
    },
  ));

it('guards the address of an endpoint', () =>
  withAws({}, async ({ post }) => {
    expect(await post({ ...KEYS, endpoint: 'http://127.0.0.2:1' })).toContain('its address is not public');
  }));

it.each<[Reply, RegExp]>([
  [DENIED, /^permanent.*403 Forbidden \(AccessDenied\)\. Allow s3:PutObject/],
  [failure(301, 'PermanentRedirect'), /^permanent.*Check the region/],
  [failure(503, 'SlowDown'), /^throttled.*\(SlowDown\)$/],
  [failure(400, 'RequestTimeout'), /^transient/],
  [[200, '<html>'], /^permanent.*no ETag/],
])('explains a refusal, and leaves the retry to the feed (%#)', (s3, answer) =>
  withAws({ s3 }, async ({ post, uploads }) => {
    expect(await post(KEYS)).toMatch(answer);
    expect(uploads).toHaveLength(1);
  }),
);
