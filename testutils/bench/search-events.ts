// The events and questions of the search benchmark: CloudTrail records, and lines of free text.
import assert from 'node:assert/strict';
import { closeSync, openSync, readSync } from 'node:fs';
import { StringDecoder } from 'node:string_decoder';
import { seededRandom } from '../fixtures/random.ts';
import { END, generateCloudTrail, HOUR_MS, START } from './cloudtrail.ts';
import { settings } from './search-settings.ts';
import { BULK_EVENTS, qedPost } from './servers.ts';

/** An endless sequence of payloads, which is the same in every run. */
export type Lines = Generator<string, never>;

/** The parameters of `GET /search` if there is a `limit`, and otherwise of `GET /search/stats`. */
export type Question = Readonly<Record<string, string>>;

const timeOf = (index: number) => new Date(START + ((END - START) * index) / settings.events).toISOString();

export const trailLines = (): Lines =>
  settings.file ? linesOf(settings.file) : generateCloudTrail(settings.events);

function* linesOf(path: string): Lines {
  const buffer = Buffer.alloc(2 ** 20);
  const decoder = new StringDecoder();
  for (let at = 0, rest = ''; ;) {
    const file = openSync(path, 'r');
    const length = readSync(file, buffer, 0, buffer.length, at);
    closeSync(file);
    assert(at + length > 0, `${path} is empty`);
    const lines = (rest + (length > 0 ? decoder.write(buffer.subarray(0, length)) : '\n')).split('\n');
    rest = lines.pop()!;
    at = length > 0 ? at + length : 0;
    yield* lines.filter(Boolean);
  }
}

/** Lines of an SSH server, a web server and an application. Nearly all are distinct. */
export function* textLines(): Lines {
  const random = seededRandom(1);
  for (let index = 0; ; index++) {
    const number = random.below(1 + random.below(5_000));
    const user = `person${number}`;
    const ip = `10.${number % 251}.${number % 241}.${random.below(4)}`;
    const isFailure = random.chance(0.05);
    const outcome = random.chance(0.002) ? 'quarantined' : 'processed';
    const messages = [
      `sshd[${random.below(32_768)}]: ${isFailure ? 'Failed password' : 'Accepted publickey'} for ${user} from ${ip} port ${random.below(65_536)} ssh2`,
      `nginx: ${ip} - ${user} "GET /orders/${random.below(1e6)} HTTP/1.1" ${isFailure ? 403 : 200} ${random.below(50_000)} "Mozilla/5.0 (X11; Linux x86_64)"`,
      `billing: level=${isFailure ? 'error' : 'info'} user=${user} duration=${random.below(1_000)} trace=${random.below(2 ** 30).toString(16)} invoice ${outcome}`,
    ];
    yield `${timeOf(index)} host${random.below(40)} ${messages[index % messages.length]!}`;
  }
}

export const take = (lines: Lines, length: number): string[] =>
  Array.from({ length }, () => lines.next().value);

/** Each account is a tenant. Other lines belong to the default tenant. */
function tenantOf(line: string): string | undefined {
  const account = /"recipientAccountId":"(\d+)"/.exec(line)?.[1];
  return account && `org-${account}`;
}

/** The largest tenant among the first records, and a medium one. */
export function trailTenants(): { readonly large: string; readonly medium: string } {
  const counts = new Map<string, number>();
  for (const tenant of take(trailLines(), Math.min(settings.events, 20_000)).map(tenantOf))
    if (tenant) counts.set(tenant, (counts.get(tenant) ?? 0) + 1);
  const names = [...counts].sort((a, b) => b[1] - a[1]).map(([name]) => name);
  assert(names.length > 1, 'the records need at least two values of recipientAccountId');
  return { large: names[0]!, medium: names[Math.min(7, names.length - 1)]! };
}

const post = (path: string, body: object) =>
  qedPost(path, Buffer.from(JSON.stringify(body)).toString('latin1'));
const appendOf = (event: string) => ({ event, tenant: tenantOf(event) });

export const singleRequest = (lines: Lines): Buffer => post('/events', appendOf(lines.next().value));

export const bulkRequest = (lines: Lines, events = BULK_EVENTS): Buffer =>
  post('/events/bulk', { events: take(lines, events).map(appendOf) });

export const TOP_TEN: Question = { by: 'sourceIPAddress' };

export function trailQuestions(): Readonly<Record<string, Question>> {
  const { eventID } = JSON.parse(trailLines().next().value) as { eventID: string };
  const since = new Date(END - HOUR_MS).toISOString();
  const until = new Date(END).toISOString();
  return {
    'rare word': { q: 'quarantined' },
    'absent word': { q: 'mimikatz', limit: '50' },
    'one ID': { q: `"${eventID}"`, limit: '50' },
    'common phrase': { q: '"not authorized"' },
    'field, page': { q: 'eventName=Decrypt', limit: '50' },
    'field, count': { q: 'eventName=Decrypt' },
    comparison: { q: 'additionalEventData.bytesTransferredOut>500 awsRegion!=us-east-1' },
    'top ten': TOP_TEN,
    histogram: { q: 'eventSource=iam.amazonaws.com', buckets: '60' },
    'last hour': { q: 'readOnly=false', since, until },
    'top of a tenant': { q: 'readOnly=false', by: 'eventName', tenant: trailTenants().medium },
  };
}
