// Connects to the serving node through the standard client library, so every proof is verified in
// the browser.
import { type Evidence } from '../../core/verify/evidence/evidence.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { createReadClient, type ClientOptions } from '../../client/client.ts';
import { storage, THIS_NODE, type UpdateFindings } from '../shared/this-node.tsx';
import { createHeadStore } from '../shared/trust.ts';
import { createJobRunner } from './worker/worker.tsx';

export function openClients(
  given: Pick<ClientOptions, 'apiKey' | 'transport'> & { readonly trust: string },
  update: UpdateFindings,
  headName?: string,
) {
  const trust = parseTrust(given.trust);
  const onLost = (head: unknown) => update((before) => ({ ...before, 'lost-head': head }));
  const options = {
    ...THIS_NODE,
    ...given,
    allowIncomplete: true,
    headStore: createHeadStore(storage, trust, onLost, headName),
    onEvidence: (evidence: Evidence) => update((before) => ({ ...before, evidence })),
  };
  return { trust, options, client: createReadClient(options), runJob: createJobRunner(options) };
}

export type LogClients = ReturnType<typeof openClients>;
