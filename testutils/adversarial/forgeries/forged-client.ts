// A verifying client whose node serves valid proofs of a log with forged events.
import { createClient, type Client, type ClientOptions } from '../../../src/client/client.ts';
import { concatAll, decodeJson } from '../../../src/core/crypto/encoding.ts';
import { type ChainRequest } from '../../../src/core/protocol/proofs/chain-query.ts';
import { formatSignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { signSnapshot } from '../../../src/core/protocol/proofs/sign-snapshot.ts';
import { tenantSecretEvent } from '../../../src/core/protocol/system-events/tenant-secret.ts';
import { createTenantCache } from '../../../src/core/protocol/tenant-cache.ts';
import { Balloon } from '../../../src/server/state/balloon.ts';
import { draftChain } from '../../../src/server/state/chains/chain-prover.ts';
import { headerRunOf } from '../../../src/server/state/chains/label-index.ts';
import { rebuildHyper, rebuildIndex } from '../../../src/server/state/hyper-disk/rebuild-hyper.ts';
import { versionsFrom } from '../../../src/server/state/payloads.ts';
import { draftList } from '../../../src/server/state/prover.ts';
import { entryAt } from '../../../src/core/trees/history/reader.ts';
import { jsonResponse } from '../../fakes/log-transport.ts';
import { provePage } from '../../fakes/memory-balloon.ts';
import { formatChain, formatList } from '../../fixtures/responses.ts';
import { NATIVE, type SignedLog } from '../../fixtures/signed-log.ts';

/** The trees of the log's entries. The chains keep the seek rows of the honest log. */
function balloonOf({ balloon: { view }, state }: SignedLog): Balloon {
  const index = rebuildIndex(view, (from, to) => {
    const versions = versionsFrom(from, to - from);
    const entries = concatAll(versions.map((version) => entryAt(view, version)));
    return headerRunOf(
      versions.map((version) => state.entries.header(version)),
      entries,
    );
  });
  const reader = { get: (key: Uint8Array) => view.reader.get(key) ?? state.values.get(key) };
  return new Balloon({ ...view, reader }, rebuildHyper(view), index);
}

function loggedSecret({ balloon, state }: SignedLog): Uint8Array | undefined {
  const version = versionsFrom(0, balloon.size).find(
    (one) => state.entries.kind(one) === tenantSecretEvent.kind,
  );
  const payload = version === undefined ? undefined : state.systemPayload(version);
  return payload && tenantSecretEvent.decode(payload)?.secret;
}

/** The same log, whose node does not return the payload of a system event. */
export function withholding(log: SignedLog, withheld: number): SignedLog {
  const systemPayload = (version: number) =>
    version === withheld ? undefined : log.state.systemPayload(version);
  return { ...log, state: { ...log.state, systemPayload } };
}

/**
 * `log` is honest, or from `forgedEvents`. The node serves its snapshot, chains and ranges. The
 * client accepts incomplete results, so that what it throws is never a mere verdict.
 */
export function clientOfLog(log: SignedLog): Client {
  return createClient(connectionTo(log));
}

export function connectionTo(log: SignedLog): ClientOptions {
  const state = { ...log.state, balloon: balloonOf(log) };
  const sign = (version: number) => signSnapshot(state.balloon, version, log.signer);
  // Chains are those that the client derives, even if the events have other tenant keys.
  const tenantOf = createTenantCache(NATIVE.hash, () => loggedSecret(log));

  function respond({ pathname, searchParams: query }: URL, body: Uint8Array | undefined) {
    if (pathname === '/proofs/label') {
      const draft = draftChain({ ...state, tenantOf }, decodeJson(body!) as ChainRequest);
      return jsonResponse(200, formatChain(provePage(state, draft, sign)));
    }
    if (pathname === '/snapshots/latest')
      return jsonResponse(200, formatSignedSnapshot(sign(state.balloon.size - 1)));
    if (pathname !== '/events') return jsonResponse(404, {});
    const draft = draftList(state, {
      from: Number(query.get('from')),
      limit: Number(query.get('limit')),
      order: query.get('order') === 'desc' ? 'desc' : 'asc',
    });
    return jsonResponse(200, formatList(provePage(state, draft, sign)));
  }

  return {
    endpoints: ['http://log.example'],
    discover: false,
    trust: log.trust,
    primitives: NATIVE,
    allowIncomplete: true,
    transport: (_method, url, _headers, body) => Promise.resolve(respond(new URL(url), body)),
  };
}
