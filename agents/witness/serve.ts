// Serves an agent's witness over HTTP: POST /add-checkpoint and GET /<origin hash>/checkpoint
// (tlog-witness), and GET /vkey. No API key is needed, because only checkpoints signed by the log
// are accepted.
//
// The agent's key signs both cosignatures and alerts. Distinct prefixes provide domain separation.
import { createCosigner } from '../../src/core/crypto/signer.ts';
import { createApp, type App } from '../../src/server/http-toolkit/create-server.ts';
import { formatAddress, listen, type ListenConfig } from '../../src/server/http-toolkit/listen.ts';
import { repeat } from '../../src/core/base/sleep.ts';
import { createLogClient } from '../runtime/log/log-client.ts';
import { approveOwnBranch, createCosignedCheck } from './cosigned-check.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type Agent } from '../runtime/agent.ts';
import { counter, gauge } from '../../src/core/base/metrics.ts';
import { openWitness, type WitnessOptions, type Witness, type WitnessResponse } from './witness.ts';
import { bytesOf } from '../../src/server/http-toolkit/request-body.ts';

export interface ServeWitnessOptions {
  /** The state of the agent must be on disk. */
  readonly agent: Agent;
  /** A role with `approve` accepts only checkpoints that it has replayed. */
  readonly role: Pick<WitnessOptions, 'approve' | 'head' | 'knownSize'> & {
    readonly observe: WitnessOptions['onSigned'];
  };
  readonly wanted: ListenConfig;
}

/** Enough for a checkpoint of 16 KB with a proof of 63 lines. */
const BODY_BYTES_MAX = 32 * 1024;
const REQUESTS_A_SECOND = 100;
const CHECK_MS = 2_000;
const RECORD_MS = 250;
const TEXT = 'text/plain; charset=utf-8';

export async function serveWitness(options: ServeWitnessOptions) {
  const { identity, trustResolver, state, primitives, registry, logger, source, conditions } = options.agent;
  const cosigner = createCosigner(identity.verifier.name, identity.privateKey);
  const parts: WitnessOptions = {
    ...options.role,
    onSigned: options.role.observe,
    now: Date.now,
    log: () => trustResolver.log?.verifier,
    onConflict(evidence, version) {
      const { log } = trustResolver;
      if (log) options.agent.alert(forkAlert(log.verifier, evidence, [version]));
    },
    cosigner,
    store: state,
    primitives,
  };
  const client = createLogClient(source, Date.now);
  const knowsFork = () => options.agent.health() === 'tampering';
  const witness = openWitness({
    ...parts,
    approve: parts.approve ?? approveOwnBranch({ ...parts, client }, knowsFork),
  });
  gauge(registry, 'qed_witness_cosigned_events', 'Log size in the last cosigned checkpoint.', witness.size);
  const responses = counter(
    registry,
    'qed_witness_responses_total',
    'Responses to add-checkpoint, by status.',
    'status',
  );
  const app = await buildWitness(options.agent, witness, cosigner.vkey, (status) =>
    responses.inc({ status }),
  );
  const address = formatAddress(await listen(app, options.wanted));
  logger.info(`witness at http://${address}, its vkey is ${cosigner.vkey}`);
  const check = options.role.approve
    ? undefined
    : createCosignedCheck({ ...parts, latest: witness.latest, client, conditions });
  const stopCheck = check && repeat(CHECK_MS, check);
  const recording = setInterval(witness.recordHead, RECORD_MS).unref();
  options.agent.addStatus(() => ({ witness: { vkey: cosigner.vkey, address, size: witness.size() } }));
  return {
    address,
    async close() {
      clearInterval(recording);
      await Promise.all([app.close(), stopCheck?.()]);
    },
  };
}

export async function buildWitness(
  agent: Pick<Agent, 'logger'>,
  witness: Witness,
  vkey: string,
  count: (status: number) => void,
): Promise<App> {
  const app = await createApp({
    access: () => ({ keys: [] }),
    logger: agent.logger,
    // The witness may be behind a proxy on this machine, so any host name is accepted. A web page
    // cannot abuse this, because only checkpoints that the log has signed are accepted.
    allowedHosts: ['*'],
    limits: { bodyBytesMax: BODY_BYTES_MAX, rateMax: REQUESTS_A_SECOND },
  });
  // Accepts any content type, because the protocol does not specify one.
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', { parseAs: 'buffer' }, (_request, body, done) => done(null, body));
  const config = { scope: 'anyone' } as const;
  app.post('/add-checkpoint', { config }, async (request, reply) => {
    const response = await witness.addCheckpoint(bytesOf(request.body));
    count(response.status);
    if (response.status !== 200) agent.logger.info({ response }, 'a checkpoint was not cosigned');
    const { type, body } = formatResponse(response);
    if (response.status === 503) reply.header('retry-after', '1');
    return reply.code(response.status).header('content-type', type).send(body);
  });
  app.get<{ Params: { originHash: string } }>('/:originHash/checkpoint', { config }, (request, reply) => {
    const note = witness.cosignedNote(request.params.originHash);
    reply.code(note === undefined ? 404 : 200).header('content-type', TEXT);
    return reply.send(note ?? 'no checkpoint of this log has been cosigned\n');
  });
  app.get('/vkey', { config }, (_request, reply) => reply.header('content-type', TEXT).send(`${vkey}\n`));
  return app;
}

function formatResponse(response: WitnessResponse): { readonly type: string; readonly body: string } {
  if ('lines' in response) return { type: TEXT, body: response.lines };
  if ('size' in response) return { type: 'text/x.tlog.size', body: `${response.size}\n` };
  return { type: TEXT, body: `${response.why}\n` };
}
