// Builds the daemon from flags. One feed is a list of one entry, whose position is in a cursor.
import { setMaxListeners } from 'node:events';
import { join, resolve } from 'node:path';
import { tryLock } from '../../src/server/archive/store/untrusted-paths.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { type Logger } from '../../src/core/base/logger.ts';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { openSession } from '../../src/client/client.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { type SearchStatus } from '../../src/client/search/api.ts';
import { scanOnNode } from '../../src/client/search/scan/scan-node.ts';
import { guardAddresses } from '../../src/delivery/feed/address-guard.ts';
import { isBucketUrl, resolveOwnBucket } from '../../src/delivery/feed/bucket/settings.ts';
import { openCursor, type Cursor } from '../../src/delivery/feed/cursor.ts';
import { FeedDaemon, type Daemon } from '../../src/delivery/feed/daemon.ts';
import { type FeedEntry } from '../../src/delivery/feed/list.ts';
import { isListUrl, openListReader } from '../../src/delivery/feed/list-reader.ts';
import { openNamesRoute, type Ask } from '../../src/delivery/feed/names/route.ts';
import {
  bucketDestination,
  createPoster,
  readDestination,
  type Destination,
} from '../../src/delivery/feed/post.ts';
import { type Start } from '../../src/delivery/feed/schedule.ts';
import { searchSource } from '../../src/delivery/feed/search-source.ts';
import { withSignal } from '../../src/delivery/feed/source.ts';
import { openStateFile } from '../../src/delivery/feed/state-file.ts';
import { TenantSource } from '../../src/delivery/feed/tenant-source.ts';
import { checkProxyFor } from '../../src/server/http-toolkit/proxy-settings.ts';
import { type SearchPrimitives } from '../../src/core/search/verify/source.ts';
import { indexNotes } from '../../src/core/verify/index-reliance.ts';
import { readSeconds, readText, splitList, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { readQuery } from '../cli/query-flags.ts';
import { connect } from '../client/connect.ts';
import { checkVersions, queryOf, readBound } from '../search/flags.ts';
import { type Flags } from './flags.ts';

/** The name of a single feed in the status. */
const NAME = 'default';

interface Runtime {
  readonly logger: Logger;
  readonly stop: AbortController;
  readonly askNames?: Ask | undefined;
}

/** The flags must have passed `checkForm`. */
export function openDaemon(flags: Flags, context: ProcessContext, runtime: Runtime): Promise<Daemon> {
  // Each request to the log listens to the signal.
  setMaxListeners(0, runtime.stop.signal);
  const askNames = openNames(flags, context);
  return (flags.list === undefined ? openOne : openList)(flags, context, { ...runtime, askNames });
}

function openNames(
  { 'names-url': url, 'feed-secret': secret }: Flags,
  context: ProcessContext,
): Ask | undefined {
  if (url === undefined) return undefined;
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) throw usage('--names-url is not an HTTP or HTTPS URL');
  if (secret === undefined)
    throw usage("--names-url requires a secret, because the route reveals your users' names", {
      hint: 'Set QED_FEED_SECRET, and let the application require it as a bearer token.',
    });
  checkProxyFor([url]);
  const { ask, close } = openNamesRoute(url, secret);
  context.defer(close);
  return ask;
}

async function openList(flags: Flags, context: ProcessContext, runtime: Runtime): Promise<Daemon> {
  const location = flags.list!;
  const directory = flags['state-dir']!;
  if (isListUrl(location) && flags['feed-secret'] === undefined)
    throw usage("a list at a URL requires a secret, because it has your customers' credentials", {
      hint: 'Set QED_FEED_SECRET, and let the application require it as a bearer token.',
    });
  checkProxyFor(['http://destination.invalid', 'https://destination.invalid']);
  const timeoutMs = readSeconds(flags.timeout, '--timeout');
  const guard = guardAddresses(splitList(flags['allow-network']));
  await lock(directory, context, () => {
    makeDirectorySync(directory);
    return join(directory, 'lock');
  });
  const state = openStateFile(join(directory, 'positions.json'));
  // Evidence goes to the state directory, because a service may have no other that is writable.
  const { session, trust } = await connectTo(flags, { ...context, configHome: directory }, state, runtime);
  if (session.isBound || session.isApplication)
    throw usage('a list requires an API key that is not bound to a tenant, with the scope read', {
      hint: 'Create one with: qed key create feed --scope read',
    });
  const { post, close } = createPoster(timeoutMs, { trust, logger: runtime.logger, resolve: guard });
  context.defer(close);
  const reader = openListReader(location, flags['feed-secret'], timeoutMs);
  context.defer(reader.close);
  const source = new TenantSource(session, runtime.stop.signal);
  return new FeedDaemon({
    ...runtime,
    source,
    store: state.bind(trust),
    readList: reader.read,
    post,
    ownsDestination: false,
  });
}

async function openOne(flags: Flags, context: ProcessContext, runtime: Runtime): Promise<Daemon> {
  const { time = 'event', system, strict, 'default-tenant': isDefault } = flags;
  if (isDefault && flags.tenant !== undefined)
    throw usage('--tenant cannot be combined with --default-tenant');
  const query = readQuery(queryOf(flags));
  const start = readStart(flags.since, context.now());
  const destination = await destinationOf(flags);
  await lock(`the cursor ${flags.cursor}`, context, () => `${flags.cursor}.lock`);
  const cursor = openCursor(flags.cursor!);
  const { client, session, trust } = await connectTo(flags, context, cursor, runtime);
  const { next, save } = cursor.bind(trust, {
    query,
    tenant: isDefault ? null : client.tenant,
    time,
    system,
    strict,
  });
  if (next === undefined && typeof start === 'number') await checkVersions(client, { from: start }, context);

  const { post, close } = createPoster(readSeconds(flags.timeout, '--timeout'), {
    trust,
    logger: runtime.logger,
  });
  context.defer(close);
  const scope = { time, system, strict, ...tenantOrAll(isDefault ? null : undefined) };
  const onSearched = caveatReporter(runtime.logger);
  const list = {
    valid: [{ id: NAME, name: NAME, stream: '', revision: '', start, pace: destination.kind, destination }],
    invalid: [],
  };
  return new FeedDaemon<FeedEntry>({
    ...runtime,
    source: searchSource(session, { query, scope, onSearched }, runtime.stop.signal),
    store: {
      saved: new Map(next === undefined ? [] : [[NAME, { stream: '', next }]]),
      async save(positions) {
        const position = positions.get(NAME);
        if (position) await save(position.next);
      },
    },
    readList: () => Promise.resolve(list),
    post,
    ownsDestination: true,
  });
}

/** A feed never passes an event that it cannot verify, because it would not return to it. */
async function connectTo(
  flags: Flags,
  context: ProcessContext,
  state: Pick<Cursor, 'headStore'>,
  { stop }: Runtime,
) {
  const verifying = { ...flags, json: false, verify: true };
  const { client, clientOptions, trust } = await connect(
    verifying,
    context,
    { allowIncomplete: false },
    state,
  );
  const session = openSession(clientOptions);
  // Scan threads take about 35 MB each, and would only help while a feed catches up.
  const primitives: SearchPrimitives = {
    ...session.primitives,
    scanBlocks: (job) => Promise.resolve(job).then(scanOnNode),
  };
  return { client, session: withSignal({ ...session, primitives }, stop.signal), trust: trust! };
}

/** Locks the file that `prepare` names. The system releases the lock if the process dies. */
async function lock(subject: string, context: ProcessContext, prepare: () => string): Promise<void> {
  let unlock;
  try {
    unlock = await tryLock(resolve(prepare()));
  } catch (cause) {
    throw new QedError('store-failed', `cannot lock ${subject}: ${reasonOf(cause)}`, { cause });
  }
  if (!unlock)
    throw new QedError('store-locked', `${subject} is in use by another qed feed`, {
      hint: 'Stop that process first. Two would deliver every event twice.',
    });
  context.defer(unlock);
}

async function destinationOf({ post = '', header, format = 'ndjson' }: Flags): Promise<Destination> {
  const headers = readHeaders(header);
  return isBucketUrl(post)
    ? bucketDestination(await resolveOwnBucket(post), headers, format)
    : readDestination(post, headers, format);
}

function readStart(since: string | undefined, now: number): Start {
  if (since === 'now') return since;
  const { version = 0, time } = readBound(since, 'since', now);
  if (time && time.getTime() > now)
    throw usage('--since is in the future, where a feed cannot start', { hint: 'Use --since now.' });
  return time ?? version;
}

function readHeaders(given: readonly string[] = []): (readonly [string, string])[] {
  const linesOf = (path: string) =>
    readText(path, '--header')
      .trim()
      .split(/[\r\n]+/);
  return given
    .flatMap((one) => (one.startsWith('@') ? linesOf(one.slice(1)) : one))
    .map((line) => {
      const [, name = '', value = ''] = /^([^:]*):(.*)$/.exec(line) ?? [];
      return [name, value];
    });
}

/** Logs what the verdict of a search would say. */
function caveatReporter(logger: Logger): (status: SearchStatus) => void {
  let hasNotedIndex = false;
  return ({ unknown, searched, verdict }) => {
    if (unknown > 0)
      logger.warn(
        { events: unknown, ...searched },
        'skipped events whose payload is needed to decide the query',
      );
    const [note] = indexNotes(verdict);
    if (note === undefined || hasNotedIndex) return;
    logger.info(note);
    hasNotedIndex = true;
  };
}
