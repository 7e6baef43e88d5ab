// What a node knows about the agents of its log. Two sources complement each other. Gossip says
// which agents run and whether they have open alerts now, but anyone can join it. The snapshot
// stores have the text of the alerts, but accept any JSON and never learn of a resolution.
// So only an agent that the operator has configured, or evidence, is believed.
import { setImmediate } from 'node:timers/promises';
import { z } from 'zod';
import { reasonOf } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { parseVkey } from '../../../core/crypto/vkey.ts';
import { agentState, type HeardMember } from '../../gossip/members.ts';
import { isAlertSigned } from '../../../core/protocol/alert-note.ts';
import { verifyEvidence } from '../../../core/verify/evidence/verify.ts';

const TIMEOUT_MS = 3_000;
/** Per store. */
const ALERTS_MAX = 20;
const TEXT_MAX = 1_000;
/** An open alert is repeated every ten minutes. */
const RECENT_MS = 15 * 60_000;

const alert = z.object({
  kind: z.string(),
  subject: z.string(),
  message: z.string(),
  time: z.number().describe('by the clock of the agent, in milliseconds since 1970'),
  agent: z.string(),
  isOpenCase: z.boolean().describe('verified tampering that its agent has not reported as acknowledged'),
  unverified: z.string().nullable().describe('why a claim of tampering is not accepted'),
  mayBeOpen: z.boolean().describe('a recent alert that is unverified, or whose agent is not connected'),
});

export const agentsReport = z.object({
  agents: z
    .array(
      agentState.extend({
        name: z.string(),
        isConfirmed: z
          .boolean()
          .describe('named by --gossip-join-addr or --witness-policy; others can be anyone'),
        silentSeconds: z.int().describe('since this node last heard it'),
      }),
    )
    .nullable()
    .describe('as announced in gossip; null if this node has no gossip'),
  hasWitnesses: z.boolean().describe('whether this node has a witness policy'),
  stores: z.array(
    z.object({
      url: z.string(),
      error: z.string().nullable().describe('why its alerts are unavailable'),
      total: z.int(),
      alerts: z.array(alert).describe('the latest of each agent and subject; open cases first, then newest'),
    }),
  ),
});

export type AgentsReport = z.output<typeof agentsReport>;
export type Alert = z.output<typeof alert>;

export interface AlertStore {
  readonly name: string;
  /** The body of GET /alert, or undefined if this is a mirror that has no such route. */
  readonly alerts?: ((signal: AbortSignal) => Promise<unknown>) | undefined;
}

export interface GossipView {
  /** The members that sent a message within the last minute. */
  readonly members: () => readonly HeardMember[];
  readonly idOf: (publicKey: Uint8Array) => string;
  /** True if the operator has named this member, by its address or its key. */
  readonly isConfigured: (id: string) => boolean;
}

export interface AgentSources {
  /** Returns undefined while the node has no gossip. */
  readonly gossipView?: (() => GossipView | undefined) | undefined;
  readonly mirrors?: readonly AlertStore[] | undefined;
  /** The configuration of outside witnesses, if there is one. */
  readonly witnesses?: object | undefined;
}

const text = z.string().transform((value) => value.slice(0, TEXT_MAX));
/** Omits the evidence, which is large. Times beyond the maximum are not valid dates. */
const storedAlert = z.object({
  alert: z.object({
    kind: text,
    subject: text,
    message: text,
    time: z.number().min(0).max(8e15),
    log: z.string().nullable(),
    agent: z.object({ name: text, vkey: z.string() }),
  }),
});
type StoredAlert = z.output<typeof storedAlert>['alert'];

/** Never rejects: a store that fails is reported with its error. */
export async function reportAgents(
  log: { readonly origin: string; readonly vkey: string },
  { gossipView, mirrors = [], witnesses }: AgentSources,
): Promise<AgentsReport> {
  const gossip = gossipView?.();
  const agents = gossip?.members().flatMap(({ id, name, vkeys, agent, silentMs }) =>
    agent && vkeys.includes(log.vkey)
      ? [
          {
            id,
            name: gossip.isConfigured(id) ? name : plainName(name),
            agent: {
              ...agent,
              isConfirmed: gossip.isConfigured(id),
              silentSeconds: Math.floor(silentMs / 1000),
            },
          },
        ]
      : [],
  );

  /** Matched by key, because anyone can announce the name of an agent. */
  function stateOfAuthor({ agent: { vkey } }: StoredAlert) {
    try {
      const author = gossip?.idOf(parseVkey(vkey).publicKey);
      return agents?.find(({ id }) => id === author)?.agent;
    } catch {
      return undefined;
    }
  }

  /** A claim of tampering needs a signature, and a confirmed agent or conclusive evidence. */
  function whyUnverified(json: unknown, one: StoredAlert): string | null {
    const whole = fieldOf(json, 'alert');
    if (!isAlertSigned(whole, fieldOf(json, 'note'), one.agent.vkey, nativeVerify))
      return 'it has no valid signature';
    if (stateOfAuthor(one)?.isConfirmed || isConclusive(fieldOf(whole, 'evidence'), log.vkey)) return null;
    return 'its agent is unconfirmed or not connected, and it has no evidence against the signing key of this log';
  }

  function judge(json: unknown, one: StoredAlert): Alert {
    const { kind, subject, message, time, agent } = one;
    const state = stateOfAuthor(one);
    const isClaim = kind === 'tampering';
    const unverified = isClaim ? whyUnverified(json, one) : null;
    const isAcknowledged = state !== undefined && state.health !== 'tampering' && state.time > time;
    const isOpenCase = isClaim && unverified === null && !isAcknowledged;
    // In both directions, or a date in the future would keep a warning forever.
    const isRecent = Math.abs(Date.now() - time) < RECENT_MS;
    const mayBeOpen = isRecent && (isClaim ? unverified !== null : state === undefined);
    return { kind, subject, message, time, agent: agent.name, isOpenCase, unverified, mayBeOpen };
  }

  async function summarize(list: readonly unknown[]): Promise<Alert[]> {
    const latest = new Map<string, Alert>();
    for (const json of list) {
      // A store accepts any JSON, and may serve several logs.
      const one = storedAlert.safeParse(json).data?.alert;
      if (!one || (one.log ?? log.origin) !== log.origin) continue;
      // Verifying a flood of claims must not stall the node.
      if (one.kind === 'tampering') await setImmediate();
      const judged = judge(json, one);
      // A forged alert must not replace a verified one.
      const key = JSON.stringify([one.agent.vkey, one.kind, one.subject, judged.unverified]);
      if (one.time >= (latest.get(key)?.time ?? 0)) latest.set(key, judged);
    }
    return [...latest.values()].sort(byUrgency);
  }

  async function read({ name: url, alerts }: AlertStore): Promise<AgentsReport['stores']> {
    try {
      const json = await alerts?.(AbortSignal.timeout(TIMEOUT_MS));
      if (json === undefined) return [];
      if (!Array.isArray(json)) throw new Error('the response is not a list');
      const all = await summarize(json);
      return [{ url, error: null, total: all.length, alerts: all.slice(0, ALERTS_MAX) }];
    } catch (error) {
      return [{ url, error: reasonOf(error), total: 0, alerts: [] }];
    }
  }

  return {
    agents:
      agents?.map(({ name, agent }) => ({ name, ...agent })).sort((a, b) => a.name.localeCompare(b.name)) ??
      null,
    hasWitnesses: witnesses !== undefined,
    stores: (await Promise.all(mirrors.map(read))).flat(),
  };
}

/**
 * Reduces a name to one short word, so that a stranger's name cannot imitate a state or an
 * instruction.
 */
function plainName(name: string): string {
  return name.slice(0, 64).replaceAll(/[^\w.-]/g, '_');
}

function isConclusive(evidence: unknown, vkey: string): boolean {
  try {
    const primitives = { hash: nativeHash, verify: nativeVerify };
    return verifyEvidence(evidence, { log: parseVkey(vkey) }, primitives).conclusive;
  } catch {
    return false;
  }
}

/** Open cases come first, so that routine alerts cannot displace them. */
export function byUrgency(a: Alert, b: Alert): number {
  return (
    Number(b.isOpenCase) - Number(a.isOpenCase) ||
    Number(b.mayBeOpen) - Number(a.mayBeOpen) ||
    b.time - a.time
  );
}
