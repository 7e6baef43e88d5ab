// Collects node status from the API and the operating system, and polls for cluster conditions.
import { setTimeout as pause } from 'node:timers/promises';
import { z } from 'zod';
import { httpRequest, requireSuccess } from '../../../src/core/base/http/http-client.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { verifySignedSnapshot } from '../../../src/core/protocol/proofs/verify.ts';
import { decodeJson, encodeHex } from '../../../src/core/crypto/encoding.ts';
import { nativePrimitives } from '../../../src/core/crypto/primitives-node.ts';
import { parseVkey } from '../../../src/core/crypto/vkey.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { urlOf, type Cluster, type ClusterNode, type Part } from './layout.ts';
import { inspectProcess } from './processes.ts';

const infoSchema = z.looseObject({
  role: z.string(),
  leaderId: z.string().nullable(),
  term: z.number(),
  version: z.number().nullable(),
});
const healthSchema = z.looseObject({ status: z.string(), reason: z.string().optional() });
const membersSchema = z.looseObject({
  members: z.array(
    z.looseObject({
      nodeId: z.string(),
      isVoter: z.boolean(),
      roundTripMs: z.number().nullable().optional(),
    }),
  ),
});

export type NodeStatus = Awaited<ReturnType<typeof fetchStatus>>;

const REQUEST_TIMEOUT_MS = 2_000;

/** Fetches JSON from a node and validates it against the schema. */
export async function fetchJson<Schema extends z.ZodType>(
  cluster: Cluster,
  node: ClusterNode,
  part: Part,
  path: string,
  schema: Schema,
  timeoutMs = REQUEST_TIMEOUT_MS,
): Promise<z.output<Schema>> {
  const { bytes } = await httpRequest(urlOf(node, part) + path, { apiKey: cluster.apiKey, timeoutMs });
  return schema.parse(decodeJson(bytes));
}

/** Sends an admin command to a node. */
export async function sendAdminCommand(
  cluster: Cluster,
  node: ClusterNode,
  path: string,
  body: unknown,
): Promise<void> {
  const request = { apiKey: cluster.apiKey, body: JSON.stringify(body), timeoutMs: REQUEST_TIMEOUT_MS };
  requireSuccess(node.nodeId, await httpRequest(urlOf(node, 'mgmt') + path, request));
}

/** The fields that the node reports are undefined if it does not respond. */
export async function fetchStatus(cluster: Cluster, node: ClusterNode) {
  const { state, pid, isStale } = inspectProcess(cluster, node);
  const unknown = state !== 'running';
  const tryFetch = async <Result>(request: () => Promise<Result>): Promise<Result | undefined> =>
    unknown ? undefined : request().catch(() => undefined);
  const [info, health, members] = await Promise.all([
    tryFetch(() => fetchJson(cluster, node, 'http', '/info', infoSchema)),
    tryFetch(() => fetchJson(cluster, node, 'http', '/healthcheck', healthSchema)),
    tryFetch(() => fetchJson(cluster, node, 'mgmt', '/members', membersSchema)),
  ]);
  const known = members?.members ?? [];
  return {
    nodeId: node.nodeId,
    process: state,
    pid,
    isStale,
    role: info?.role,
    leaderId: info?.leaderId ?? undefined,
    term: info?.term,
    version: info?.version ?? undefined,
    isReady: health?.status === 'ready',
    reason: health?.reason ?? (state === 'running' && info === undefined ? 'not responding' : undefined),
    isVoter: known.find(({ nodeId }) => nodeId === node.nodeId)?.isVoter,
    roundTripsMs: Object.fromEntries(
      known.flatMap(({ nodeId, roundTripMs }) =>
        typeof roundTripMs === 'number' ? [[nodeId, roundTripMs]] : [],
      ),
    ),
  };
}

export function fetchStatuses(cluster: Cluster): Promise<NodeStatus[]> {
  return Promise.all(cluster.nodes.map((node) => fetchStatus(cluster, node)));
}

// --- waiting

export interface PollOptions {
  readonly what: string;
  readonly limitMs: number;
  readonly everyMs?: number;
  readonly signal?: AbortSignal | undefined;
}

/** Polls until `probe` returns a value. */
export async function until<Found>(
  { what, limitMs, everyMs = 20, signal }: PollOptions,
  probe: () => Promise<Found | undefined>,
): Promise<Found> {
  const end = performance.now() + limitMs;
  for (;;) {
    signal?.throwIfAborted();
    const found = await probe();
    if (found !== undefined) return found;
    if (performance.now() > end)
      throw new QedError('unreachable', `timed out after ${limitMs / 1000} s waiting for: ${what}`);
    await pause(everyMs);
  }
}

export interface LeaderInfo {
  readonly node: ClusterNode;
  readonly term: number;
}

/**
 * The self-reported leader with the highest term. A deposed leader also reports itself as leader
 * until it sees the new term.
 */
export async function findLeader(
  cluster: Cluster,
  among: readonly ClusterNode[] = cluster.nodes,
): Promise<LeaderInfo | undefined> {
  const infos = await Promise.all(
    among.map((node) =>
      fetchJson(cluster, node, 'http', '/info', infoSchema).then(
        ({ role, term }) => (role === 'leader' ? [{ node, term }] : []),
        () => [],
      ),
    ),
  );
  return infos.flat().sort((a, b) => b.term - a.term)[0];
}

/** Waits until every node is ready, has a vote, and follows the same leader in the same term. */
export async function untilSettled(
  cluster: Cluster,
  limitMs: number,
  signal?: AbortSignal,
): Promise<LeaderInfo> {
  let why = '';
  try {
    return await until(
      { what: 'all nodes ready behind one leader', limitMs, everyMs: 50, signal },
      async () => {
        const views = await fetchStatuses(cluster);
        why = views.flatMap((view) => unsettled(view)).join('; ');
        const [first] = views;
        if (why !== '' || first?.term === undefined) return undefined;
        const isOne = views.every(({ term, leaderId }) => term === first.term && leaderId === first.leaderId);
        const node = cluster.nodes.find(({ nodeId }) => nodeId === first.leaderId);
        return isOne && node ? { node, term: first.term } : undefined;
      },
    );
  } catch (error) {
    if (!(error instanceof QedError) || why === '') throw error;
    throw new QedError(error.code, `${error.message} (${why})`, {
      hint: 'See qed cluster status, and the logs of the nodes.',
    });
  }
}

function unsettled({ nodeId, process, role, leaderId, isReady, isVoter, reason }: NodeStatus): string[] {
  if (process !== 'running') return [`${nodeId} is ${process}`];
  if (role === undefined) return [`${nodeId} is not responding`];
  if (leaderId === undefined) return [`${nodeId} has no leader`];
  if (isVoter === false) return [`${nodeId} is not a voter yet`];
  return isReady ? [] : [`${nodeId} is not ready: ${reason ?? 'no reason reported'}`];
}

// --- digests

export interface Digests {
  readonly version: number;
  readonly history: string;
  readonly hyper: string;
}

/** Gets the snapshot of a version from a node, and checks its signature. */
export async function fetchSnapshot(
  cluster: Cluster,
  node: ClusterNode,
  version: number | 'latest',
): Promise<SignedSnapshot['snapshot']> {
  const json = await fetchJson(
    cluster,
    node,
    'http',
    `/snapshots/${version}?stale=true`,
    z.unknown(),
    10_000,
  );
  const trust = { log: parseVkey(cluster.vkey) };
  return verifySignedSnapshot(json, trust, nativePrimitives).snapshot;
}

/**
 * Waits until all nodes have the same digests at `version`, or at the same latest version. Throws
 * if their digests differ.
 */
export async function untilAgree(
  cluster: Cluster,
  version: number | 'latest',
  waiting: Omit<PollOptions, 'what'>,
): Promise<Digests> {
  return until({ what: 'all nodes at the same digests', ...waiting }, async () => {
    const all = await Promise.all(
      cluster.nodes.map((node) => fetchSnapshot(cluster, node, version).then(digestsOf, ignoreUnreachable)),
    );
    const [first, ...others] = all;
    if (first === undefined || others.some((one) => one?.version !== first.version)) return undefined;
    for (const [at, one] of all.entries()) {
      if (one?.history === first.history && one.hyper === first.hyper) continue;
      const a = cluster.nodes[0]!.nodeId;
      const b = cluster.nodes[at]!.nodeId;
      throw new QedError('diverged', `${a} and ${b} have different digests at version ${first.version}`);
    }
    return first;
  });
}

function digestsOf({ version, historyDigest, hyperDigest }: SignedSnapshot['snapshot']): Digests {
  return { version, history: encodeHex(historyDigest), hyper: encodeHex(hyperDigest) };
}

/** Lagging or unreachable nodes are retried. An invalid signature fails immediately. */
function ignoreUnreachable(error: unknown): undefined {
  if (error instanceof QedError && error.kind === 'verification' && error.code !== 'proof-malformed')
    throw error;
  return undefined;
}
