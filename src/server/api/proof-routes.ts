// Routes for proofs and snapshots. Each response reflects a single committed state.
import { type FastifyReply } from 'fastify';
import type { z } from 'zod';
import { formatMembershipProof, formatIncremental } from '../../core/protocol/proofs/proof.ts';
import { decodeHex } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { base64Bytes, checkText } from '../ingest/http/append-bodies.ts';
import { sendJson, type App } from '../http-toolkit/create-server.ts';
import { type Node } from '../runtime/node.ts';
import {
  byVersion,
  incrementalResponse,
  incrementalBody,
  membershipResponse,
  membershipBody,
  signedSnapshotResponse,
  versionOf,
} from '../http-toolkit/schemas.ts';
import { jsonBody } from '../http-toolkit/request-body.ts';
import { checkUnusableBinding } from '../http-toolkit/tenant-access.ts';
import { type ScheduleRead } from './scheduled-reads.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { withSnapshot } from '../runtime/read/snapshot-signer.ts';

const config = { scope: 'membership' } as const;

export function proofRoutes(app: App, { reader }: Pick<Node, 'reader'>, schedule: ScheduleRead): void {
  /** These proofs are cheap, so they wait for their turn only if they need the bucket. */
  function load<Result>(reply: FastifyReply, versions: readonly number[], read: () => Result) {
    const run = () => reader.load(versions, read);
    return versions.some(reader.isEvicted) ? schedule(reply, run) : run();
  }

  app.post(
    '/proofs/membership',
    {
      config,
      schema: {
        tags: ['prove'],
        operationId: 'proveMembership',
        summary: 'Prove that an event is in the log, or that it is not',
        description:
          'Uses the latest snapshot: an event existed at `version` if and only if it was first logged at or before it. ' +
          'Proves neither tenant nor kind; for a named tenant, send the blinded digest. ' +
          'A version that the log has not reached is an error.',
        body: membershipBody,
        response: { 200: membershipResponse },
      },
    },
    async (request, reply) => {
      checkUnusableBinding(request.credential, request.headers);
      const query = jsonBody(membershipBody, request);
      const eventDigest = queriedDigest(query);
      const first = reader.firstVersion(eventDigest);
      const prove = () => reader.membership(eventDigest, query.version);
      const { proof, signed } = await load(reply, first === undefined ? [] : [first], prove);
      return sendJson(reply, withSnapshot(formatMembershipProof(proof), signed));
    },
  );
  app.post(
    '/proofs/incremental',
    {
      config: { scope: 'verify' },
      schema: {
        tags: ['prove'],
        operationId: 'proveConsistency',
        summary: 'Prove that the log at version `end` extends the log at version `start`',
        body: incrementalBody,
        response: { 200: incrementalResponse },
      },
    },
    async (request, reply) => {
      const { start, end } = jsonBody(incrementalBody, request);
      const proof = await load(reply, [start, end], () => reader.incremental(start, end));
      return formatIncremental(proof);
    },
  );
  app.get(
    '/snapshots/latest',
    {
      config: { scope: 'verify' },
      schema: {
        tags: ['read'],
        operationId: 'getLatestSnapshot',
        summary: 'Get the latest signed snapshot',
        response: { 200: signedSnapshotResponse },
      },
    },
    (_request, reply) => sendJson(reply, reader.latest().json),
  );
  app.get(
    '/snapshots/:version',
    {
      config: { scope: 'verify' },
      schema: {
        tags: ['read'],
        operationId: 'getSnapshot',
        summary: 'Get the first signed snapshot that covers a version',
        params: byVersion,
        response: { 200: signedSnapshotResponse },
      },
    },
    async (request, reply) => {
      const version = versionOf(request);
      const { json } = await schedule(reply, () => reader.covering(version));
      return sendJson(reply, json);
    },
  );
}

function queriedDigest(body: z.output<typeof membershipBody>): Uint8Array {
  if ('eventDigest' in body) return decodeHex(body.eventDigest, DIGEST_BYTES)!;
  if ('event' in body) return nativeDigest(checkText(body.event, '"event"'));
  return nativeDigest(base64Bytes(body.eventBase64, '"eventBase64"'));
}
