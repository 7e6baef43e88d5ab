// An in-memory Transport backed by a real balloon and key. It behaves like an honest node; tests
// wrap it to forge, drop or delay responses.
import { LIST_DETAILS } from '../../src/core/protocol/proofs/list-proof.ts';
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
} from '../../src/core/protocol/proofs/proof.ts';
import { checkOriginHeader, ORIGIN_HEADER } from '../../src/core/protocol/origin-header.ts';
import { signSnapshot } from '../../src/core/protocol/proofs/sign-snapshot.ts';
import { type Trust } from '../../src/core/protocol/proofs/verify.ts';
import { type Transport, type TransportResponse } from '../../src/client/transport/transport.ts';
import { concat, decodeHex, encodeHex, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { errorTable, QedError } from '../../src/core/base/errors.ts';
import { type HyperTree } from '../../src/core/trees/hyper/tree.ts';
import { memoryBalloon, provePage } from './memory-balloon.ts';
import { batchOf, keyOfSeed } from '../fixtures/signed-log.ts';
import { formatReceipt } from '../../src/core/protocol/proofs/receipt.ts';
import { idempotencyKeyFromText } from '../../src/core/protocol/salt.ts';
import { readBulk } from '../../src/server/ingest/http/append-bodies.ts';
import { draftList, proveReceipt, type AppendedRange } from '../../src/server/state/prover.ts';
import { payloadRequest, requestOf, type TestRequest } from '../fixtures/records.ts';
import { formatList } from '../fixtures/responses.ts';

export interface LogTransport {
  readonly transport: Transport;
  readonly trust: Trust;
  readonly vkey: string;
  /** Appends a batch on behalf of other clients. Returns its last version. */
  readonly log: (...events: readonly string[]) => number;
  /** Every request, as `METHOD path`. */
  readonly requests: string[];
  /** Other clients' events, logged between each append and its response. */
  companions: readonly string[];
  readonly size: () => number;
}

interface FakeRequest {
  readonly path: string;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

export function logTransport({ origin = 'example.org/log', seed = 1 } = {}, tree?: HyperTree): LogTransport {
  const state = memoryBalloon(nativeHash, undefined, tree);
  const { balloon, apply } = state;
  const signer = createLogSigner(origin, keyOfSeed(seed));
  const batchEnds: number[] = [];
  const known = new Map<string, AppendedRange>();
  const requests: string[] = [];

  const sign = (version: number) => signSnapshot(balloon, version, signer);

  function append(fields: TestRequest): AppendedRange {
    const versionFirst = balloon.size;
    const request = requestOf(fields);
    batchEnds.push(apply(batchOf(batchEnds.length + 1, request)).version);
    return { versionFirst, count: balloon.size - versionFirst, seed: request.seed };
  }

  const signed = (version: number): unknown => formatSignedSnapshot(signSnapshot(balloon, version, signer));
  const latest = (): unknown => signed(currentVersion());

  function currentVersion(): number {
    if (balloon.size === 0) throw new QedError('log-empty', 'the log holds no event yet');
    return balloon.size - 1;
  }

  function addMany({ headers }: FakeRequest, events: TestRequest) {
    const text = headers['idempotency-key'];
    const key = text === undefined ? undefined : idempotencyKeyFromText(nativeHash, encodeUtf8(text));
    const range = known.get(text ?? '') ?? append({ ...events, key });
    if (text !== undefined) known.set(text, range);
    if (log.companions.length > 0) log.log(...log.companions);
    const receipt = formatReceipt(proveReceipt(state, range, currentVersion()));
    return {
      versions: [receipt.version, receipt.version + range.count - 1],
      receipt,
      signedSnapshot: latest(),
    };
  }

  function addOne(request: FakeRequest): unknown {
    const { versions, ...rest } = addMany(request, payloadRequest([request.body]));
    return { eventDigest: encodeHex(nativeHash.digest(request.body)), version: versions[0], ...rest };
  }

  function membership({ body }: FakeRequest): unknown {
    const { eventDigest, version } = JSON.parse(text(body)) as { eventDigest: string; version?: number };
    if (version !== undefined) balloon.checkVersion(version);
    const { proof, snapshot } = balloon.membership(decodeHex(eventDigest, 32)!);
    return formatMembership({ proof, signedSnapshot: signSnapshot(balloon, snapshot.version, signer) });
  }

  function incremental({ body }: FakeRequest): unknown {
    const { start, end } = JSON.parse(text(body)) as { start: number; end: number };
    return formatIncremental(balloon.incremental(start, end));
  }

  function covering(version: number): unknown {
    balloon.checkVersion(version);
    return signed(batchEnds.find((end) => end >= version)!);
  }

  function list({ query }: FakeRequest, from: number): unknown {
    const detail = LIST_DETAILS.find((one) => one === query.get('detail'));
    const draft = draftList(
      state,
      {
        from,
        limit: Number(query.get('limit') ?? 1),
        detail,
        order: query.get('order') === 'desc' ? 'desc' : 'asc',
      },
      Number(query.get('at') ?? currentVersion()),
    );
    return formatList(provePage(state, draft, sign));
  }

  function handle(method: string, request: FakeRequest): unknown {
    const route = `${method} ${request.path.replace(/[0-9]+$/, 'N')}`;
    const version = Number(/[0-9]+$/.exec(request.path)?.[0] ?? 0);
    const routes: Record<string, () => unknown> = {
      'POST /events': () => addOne(request),
      'POST /events/bulk/digests': () => addMany(request, { eventDigests: request.body }),
      'POST /events/bulk': () => addMany(request, readBulk(JSON.parse(text(request.body)))),
      'POST /proofs/membership': () => membership(request),
      'POST /proofs/incremental': () => incremental(request),
      'GET /snapshots/latest': latest,
      'GET /snapshots/N': () => covering(version),
      'GET /events': () => list(request, Number(request.query.get('from'))),
      'GET /events/N': () => list(request, version),
      'GET /info': () => ({ nodeId: 'node0', origin, vkey: signer.vkey, version: balloon.size - 1 }),
      'GET /healthcheck': () => ({ status: 'ready' }),
    };
    const found = routes[route];
    if (found === undefined) throw new QedError('bad-request', `no route ${route}`);
    return found();
  }

  const log: LogTransport = {
    requests,
    trust: { log: signer.verifier },
    vkey: signer.vkey,
    companions: [],
    size: () => balloon.size,
    log(...events) {
      append({ eventDigests: concat(...events.map(digestOf)) });
      return currentVersion();
    },
    transport: async (method, url, headers, body = new Uint8Array(0)) => {
      await Promise.resolve();
      const { pathname: path, searchParams: query } = new URL(url);
      requests.push(`${method} ${path}`);
      try {
        if (headers[ORIGIN_HEADER] !== undefined) checkOriginHeader(headers[ORIGIN_HEADER], origin);
        if (path === '/checkpoint') {
          const { historyDigest, version } = balloon.snapshotAt(currentVersion()).snapshot;
          const note = signer.signCheckpoint({ size: version + 1, root: historyDigest });
          return { status: 200, headers: {}, bytes: encodeUtf8(note) };
        }
        return jsonResponse(200, handle(method, { path, query, headers, body }));
      } catch (error) {
        if (!(error instanceof QedError)) throw error;
        return jsonResponse(errorTable[error.code].status, { code: error.code, message: error.message });
      }
    },
  };
  return log;
}

export function jsonResponse(
  status: number,
  json: unknown,
  headers: Readonly<Record<string, string>> = {},
): TransportResponse {
  const bytes = encodeUtf8(JSON.stringify(json));
  return { status, headers: { 'content-type': 'application/json', ...headers }, bytes };
}

export function digestOf(event: string): Uint8Array {
  return nativeHash.digest(encodeUtf8(event));
}

function text(body: Uint8Array): string {
  return new TextDecoder().decode(body);
}
