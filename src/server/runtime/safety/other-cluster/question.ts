// GET /cluster on the management port: a challenge, and a description of the cluster that answers.
//
// Both carry a MAC under the signing key (startup/join-mac.ts). That of the answer covers the
// challenge and the exact text of the description. No API key is sent, because whoever has taken
// over the address would receive it, and because two logs need not share their API keys.
import { randomBytes } from 'node:crypto';
import { z } from 'zod';
import { withTimeout } from '../../../../core/base/clock.ts';
import { hasCode, QedError } from '../../../../core/base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../../../core/crypto/encoding.ts';
import { requestManagement } from '../../../http-toolkit/management-client.ts';
import { macEquals, type JoinMac } from '../../startup/join-mac.ts';
import { clusterDescription, type ClusterDescription } from './verdict.ts';

const NONCE_BYTES = 16;
const TIMEOUT_MS = 5_000;

export const questionSchema = z.strictObject({
  nonce: z.string().regex(/^[0-9a-f]{32}$/),
  mac: z.string().regex(/^[0-9a-f]{64}$/),
});
export type Question = z.output<typeof questionSchema>;

const answerSchema = z.object({ description: z.string(), mac: z.string() });
export type Answer = z.output<typeof answerSchema>;

/** `silent` is an address that is down, or cannot answer now. `unproven` has answered otherwise. */
export type Reply = ClusterDescription | 'silent' | 'unproven';

/** Never rejects. */
export async function ask(
  url: string,
  joinMac: JoinMac,
  { ca, signal }: { readonly ca: string | undefined; readonly signal: AbortSignal },
): Promise<Reply> {
  const nonce = randomBytes(NONCE_BYTES).toString('hex');
  const query = new URLSearchParams({ nonce, mac: joinMac.ofQuestion(nonce) }).toString();
  try {
    const { json } = await withTimeout(TIMEOUT_MS, signal, (timeout) =>
      requestManagement(`${url}/cluster?${query}`, undefined, { ca, signal: timeout }),
    );
    const answer = answerSchema.safeParse(json).data;
    if (!answer || !macEquals(answer.mac, joinMac.ofAnswer(nonce, answer.description))) return 'unproven';
    return clusterDescription.safeParse(decodeJson(encodeUtf8(answer.description))).data ?? 'unproven';
  } catch (error) {
    return hasCode(error, 'not-found', 'node-mismatch') ? 'unproven' : 'silent';
  }
}

/** Describes the cluster, but only to a holder of the signing key. */
export async function answer(
  { nonce, mac }: Question,
  joinMac: JoinMac,
  describe: () => Promise<ClusterDescription>,
): Promise<Answer> {
  if (!macEquals(mac, joinMac.ofQuestion(nonce)))
    throw new QedError('node-mismatch', 'cannot describe the cluster: the caller has another signing key');
  const description = JSON.stringify(await describe());
  return { description, mac: joinMac.ofAnswer(nonce, description) };
}
