// Generates records like those of CloudTrail: about 1.2 KB each, from 5,000 users in 200 accounts,
// with some 250 API calls and several hundred distinct paths. A few values are common and most are
// rare. Sixteen sessions are active at a time, and some records arrive late.
//
// The generator shares the machine with the servers, so it joins JSON that it has prepared for each
// call and session, and serializes no object for a record.
import { seededRandom, type Random } from '../fixtures/random.ts';

export const START = Date.UTC(2025, 5, 1);
export const END = Date.UTC(2025, 6, 1);
export const HOUR_MS = 3_600_000;

const USERS = 5_000;
const ACCOUNTS = 200;
const SESSIONS = 16;
const SESSION_RECORDS_MAX = 40;
const REGIONS = ['us-east-1', 'eu-west-1', 'us-west-2', 'eu-central-1', 'ap-south-1', 'sa-east-1'];

/** The services, each with its percentage of the records, and its kinds of resources. */
const SERVICES = [
  ['ec2', 31, 'RouteTable Instance SecurityGroup Subnet Vpc Volume Image Snapshot NatGateway Address'],
  ['ssm', 17, 'Parameter Document Command Association'],
  ['iam', 14, 'User Role Policy AccessKey Group InstanceProfile'],
  ['s3', 9, 'Object Bucket BucketPolicy BucketAcl'],
  ['kms', 8, 'Key Alias Grant'],
  ['secretsmanager', 8, 'Secret ResourcePolicy'],
  ['rds', 6, 'DBInstance DBSnapshot DBCluster'],
  ['lambda', 4, 'Function Layer'],
  ['logs', 3, 'LogGroup LogStream'],
] as const;
const READ_VERBS = ['Describe', 'Get', 'List'];
const WRITE_VERBS = ['Create', 'Delete', 'Update', 'Tag'];

/** Members of a JSON object, without its braces. */
type Members = string;

interface Call {
  readonly service: string;
  readonly name: string;
  /** The call's members, split at each place for the ID of the resource. */
  readonly pieces: readonly string[];
}

interface Session {
  readonly user: string;
  readonly account: string;
  readonly region: string;
  readonly resourcePrefix: string;
  readonly identity: Members;
  readonly origin: Members;
  readonly tls: Members;
  recordsLeft: number;
}

const RESOURCE_ID = '<resource>';
const HEX = Array.from({ length: 2 ** 16 }, (_, number) => number.toString(16).padStart(4, '0'));

const membersOf = (object: object): Members => JSON.stringify(object).slice(1, -1);
const hex = (random: Random) => random.pick(HEX);
const uuid = (random: Random) =>
  `${hex(random)}${hex(random)}-${hex(random)}-${hex(random)}-${hex(random)}-${hex(random)}${hex(random)}${hex(random)}`;

/** An integer below `count`, with about the frequencies of Zipf's law. */
const skewed = (random: Random, count: number) =>
  Math.floor((count + 1) ** (random.below(2 ** 30) / 2 ** 30)) - 1;
const pickSkewed = <Item>(random: Random, items: readonly Item[]) => items[skewed(random, items.length)]!;

/** The same records in every run. The first `events` span the time from `START` to `END`. */
export function* generateCloudTrail(events: number): Generator<string, never> {
  const random = seededRandom(1);
  const nextCall = callPicker(random);
  const sessions = Array.from({ length: SESSIONS }, () => newSession(random));
  for (let index = 0; ; index++) {
    const slot = random.below(SESSIONS);
    const session = sessions[slot]!;
    const delayMs = random.below(random.chance(0.001) ? 48 * HOUR_MS : HOUR_MS / 12);
    const time = Math.max(START, START + ((END - START) * index) / events - delayMs);
    yield recordOf(random, session, nextCall(), time);
    if (--session.recordsLeft === 0) sessions[slot] = newSession(random);
  }
}

/** Four calls in five only read, and most of those to KMS decrypt. */
function callPicker(random: Random): () => Call {
  const decrypt = callOf('kms', 'Decrypt', 'Key', true);
  const byPercent = SERVICES.flatMap(([service, percent, kinds]) => {
    const callsOf = (verbs: readonly string[], readOnly: boolean) =>
      kinds.split(' ').flatMap((kind) => verbs.map((verb) => callOf(service, verb + kind, kind, readOnly)));
    const calls = { service, reads: callsOf(READ_VERBS, true), writes: callsOf(WRITE_VERBS, false) };
    return Array.from({ length: percent }, () => calls);
  });
  return () => {
    const { service, reads, writes } = random.pick(byPercent);
    if (service === 'kms' && random.chance(0.75)) return decrypt;
    return pickSkewed(random, random.chance(0.8) ? reads : writes);
  };
}

/** Each kind of resource has paths of its own. */
function callOf(service: string, name: string, kind: string, readOnly: boolean): Call {
  const noun = kind.toLowerCase();
  const id = `${noun}-${RESOURCE_ID}`;
  const settings = {
    name: `production-${noun}`,
    tier: 'Standard',
    encrypted: true,
    tagSet: { items: [{ key: 'team', value: `${service}-platform` }] },
  };
  const filter = { items: [{ name: `${noun}-id`, values: [id] }], maxResults: 100 };
  const selection = name.startsWith('List') ? { [`${noun}Filter`]: filter } : { [`${noun}Id`]: id };
  const members = membersOf({
    eventSource: `${service}.amazonaws.com`,
    eventName: name,
    requestParameters: readOnly ? selection : { ...selection, [`${noun}Settings`]: settings },
    responseElements: readOnly ? null : { [noun]: { id, state: 'pending', version: 1, ...settings } },
    readOnly,
    eventType: 'AwsApiCall',
    managementEvent: true,
    eventCategory: 'Management',
  });
  return { service, name, pieces: members.split(RESOURCE_ID) };
}

function newSession(random: Random): Session {
  const number = skewed(random, USERS);
  const user = `person${number}`;
  const account = String(100_000_000_000 + (number % ACCOUNTS) * 4_294_967_291);
  const region = pickSkewed(random, REGIONS);
  // Gives a user the same IDs in every session.
  const ofUser = seededRandom(number);
  const stableId = () => hex(ofUser) + hex(ofUser) + hex(ofUser) + hex(ofUser);
  const release = skewed(random, 50);
  const userAgent = pickSkewed(random, [
    `APN/1.0 HashiCorp/1.0 Terraform/1.9.${release} (+https://www.terraform.io) terraform-provider-aws/5.${release}.0 aws-sdk-go-v2/1.30.${release} os/linux lang/go#1.22.5 md/GOOS#linux md/GOARCH#amd64 run/${uuid(random)}`,
    `aws-cli/2.17.${release} md/awscrt#0.21.2 ua/2.0 os/macos#23.5.0 md/arch#arm64 lang/python#3.11.9 cfg/retry-mode#standard md/installer#exe md/prompt#off`,
    `Boto3/1.34.${release} Python/3.12.4 Linux/6.1.0 exec-env/AWS_Lambda_python3.12 Botocore/1.34.${release}`,
  ]);
  const userIdentity = {
    type: 'IAMUser',
    principalId: `ID${stableId().toUpperCase()}`,
    arn: `arn:aws:iam::${account}:user/${user}`,
    accountId: account,
    accessKeyId: `KEY${stableId().toUpperCase()}`,
    userName: user,
    ...(random.chance(0.3) && { sessionContext: { attributes: { mfaAuthenticated: 'true' } } }),
  };
  const sourceIPAddress = `10.${number % 251}.${number % 241}.${skewed(random, 8)}`;
  return {
    user,
    account,
    region,
    resourcePrefix: stableId().slice(0, 13),
    identity: membersOf({ eventVersion: '1.08', userIdentity }),
    origin: membersOf({ awsRegion: region, sourceIPAddress, userAgent, recipientAccountId: account }),
    tls: membersOf(
      random.chance(0.5)
        ? { tlsVersion: 'TLSv1.3', cipherSuite: 'TLS_AES_128_GCM_SHA256' }
        : { tlsVersion: 'TLSv1.2', cipherSuite: 'ECDHE-RSA-AES128-GCM-SHA256' },
    ),
    recordsLeft: 1 + random.below(SESSION_RECORDS_MAX),
  };
}

function recordOf(random: Random, session: Session, call: Call, time: number): string {
  const { account, region } = session;
  const { service } = call;
  const resource = session.resourcePrefix + HEX[skewed(random, 20)]!;
  const members: Members[] = [
    session.identity,
    `"eventTime":"${new Date(time).toISOString().slice(0, 19)}Z"`,
    call.pieces.join(resource),
    session.origin,
    `"requestID":"${uuid(random)}","eventID":"${uuid(random)}"`,
    `"tlsDetails":{${session.tls},"clientProvidedHostHeader":"${service}.${region}.amazonaws.com"}`,
  ];
  if (service !== 'ec2')
    members.push(
      `"resources":[{"accountId":"${account}","ARN":"arn:aws:${service}:${region}:${account}:${resource}"}]`,
    );
  if (service === 's3')
    members.push(
      `"additionalEventData":{"SignatureVersion":"SigV4","bytesTransferredOut":${skewed(random, 1e6)}}`,
    );
  if (random.chance(0.1)) members.push(errorOf(random, session, call));
  return `{${members.join()}}`;
}

/** One record in 2,000 has the word "quarantined", and one in 50 "not authorized". */
function errorOf(random: Random, { user }: Session, { service, name }: Call): Members {
  const error = (code: string, message: string) => `"errorCode":"${code}","errorMessage":"${message}"`;
  if (random.chance(0.005)) return error('AccessDenied', `The key of ${user} is quarantined`);
  if (random.chance(0.2))
    return error('AccessDenied', `User: ${user} is not authorized to perform: ${service}:${name}`);
  return error('ThrottlingException', 'Rate exceeded');
}
