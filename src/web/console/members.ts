// Parses cluster membership, cosignatures and health, and derives operator advice. Only the
// cosignatures are verified.
import { errorDescriptions } from '../../base/error-descriptions.ts';
import { fieldsOf } from '../../base/json.ts';
import { COSIGNATURE_BYTES, parseNote } from '../../crypto/note.ts';
import { openCosignatures } from '../../crypto/checkpoint.ts';
import { decodeJson, readU64 } from '../../crypto/encoding.ts';
import { openHead } from '../../verify/head.ts';
import { type TrustRoot } from '../../verify/trust.ts';
import { isErrorCode } from '../../base/errors.ts';

export interface Member {
  readonly nodeId: string;
  readonly httpAddr: string;
  readonly isVoter: boolean;
  readonly isLeader: boolean;
  /** True for the node that has served this page. */
  readonly isSelf: boolean;
  /** Undefined for the serving node and for disconnected peers. */
  readonly roundTripMs: number | undefined;
  /** Replication lag, reported only by the leader. */
  readonly eventsBehind: number | undefined;
}

const textOf = (json: unknown): string => (typeof json === 'string' ? json : '');
const numberOf = (json: unknown): number | undefined => (typeof json === 'number' ? json : undefined);

/** Parses the `GET /members` response, ignoring missing or malformed fields. */
export function readMembers(json: unknown): readonly Member[] {
  const { nodeId: selfId, members } = fieldsOf(json);
  if (!Array.isArray(members)) return [];
  return members.map((one: unknown) => {
    const member = fieldsOf(one);
    const nodeId = textOf(member['nodeId']);
    return {
      nodeId,
      httpAddr: textOf(member['httpAddr']),
      isVoter: member['isVoter'] === true,
      isLeader: member['isLeader'] === true,
      isSelf: nodeId === selfId,
      roundTripMs: numberOf(member['roundTripMs']),
      eventsBehind: numberOf(member['eventsBehind']),
    };
  });
}

export interface CosignatureStatus {
  readonly name: string;
  /** Unix milliseconds, by the cosigner's clock. */
  readonly time: number;
  /** False if the policy does not have its key. */
  readonly isChecked: boolean;
}

export interface Published {
  readonly size: number;
  readonly root: Uint8Array;
  /** Cosignatures, latest first. */
  readonly vouching: readonly CosignatureStatus[];
}

/**
 * Verifies the latest published checkpoint. Throws on an invalid signature. Only the policy has
 * cosigner keys, because a node can report its own key under any name.
 */
export function readPublished(note: string, trust: TrustRoot): Published {
  const { size, root } = openHead(trust, note, 'live');
  const cosigners = (trust.policy?.witnesses ?? []).map(({ verifier }) => verifier);
  const checked = openCosignatures(note, cosigners).map(({ name, time }) => ({
    name,
    time: time * 1000,
    isChecked: true,
  }));
  const others = parseNote(note)
    .signatures.filter(({ signature }) => signature.length === COSIGNATURE_BYTES)
    .filter(({ name, id }) => !cosigners.some((one) => one.name === name && one.id === id))
    .map(({ name, signature }) => ({ name, time: (readU64(signature) ?? 0) * 1000, isChecked: false }));
  return { size, root, vouching: [...checked, ...others].sort((one, other) => other.time - one.time) };
}

export interface Alert {
  readonly kind: string;
  readonly message: string;
  readonly agent: string;
  readonly time: number;
}

export interface Alerts {
  /** Tampering first, so that routine alerts cannot displace it; then the newest first. */
  readonly alerts: readonly Alert[];
  /** The number of alert stores queried. */
  readonly stores: number;
  readonly errors: readonly string[];
}

/** Parses the `GET /alerts` response. */
export function readAlerts(json: unknown): Alerts {
  const { stores } = fieldsOf(json);
  const list = Array.isArray(stores) ? stores.map(fieldsOf) : [];
  const alerts = list.flatMap(({ alerts: some }) => (Array.isArray(some) ? some.map(readAlert) : []));
  const errors = list.flatMap(({ name, error }) =>
    error === undefined ? [] : [`${textOf(name)}: ${textOf(error)}`],
  );
  const rank = ({ kind }: Alert): number => (kind === 'tampering' ? 0 : 1);
  alerts.sort((one, other) => rank(one) - rank(other) || other.time - one.time);
  return { alerts, stores: list.length, errors };
}

function readAlert(json: unknown): Alert {
  const { kind, message, agent, time } = fieldsOf(json);
  const { name } = fieldsOf(agent);
  return { kind: textOf(kind), message: textOf(message), agent: textOf(name), time: numberOf(time) ?? 0 };
}

/** What to do about each kind of alert. */
export const ALERT_ACTIONS: Readonly<Record<string, string>> = {
  tampering: 'Stop relying on the log. Save, verify and share the evidence.',
  inconsistent: 'Query the source named in the alert, and compare with other agents.',
  stale: 'Check the log. If it was restored from an old backup, it must not accept new events.',
  outage: 'Check the node, the network and the API key.',
  lag: 'Wait for it to catch up, or give it more resources.',
};

export interface Advice {
  readonly tone: 'good' | 'warn' | 'bad';
  readonly title: string;
  /** The recommended action. */
  readonly remedy?: string | undefined;
}

/** Interprets the `GET /healthcheck` response. */
export function adviseOnHealth(text: string): Advice {
  const json = decodeJson(text);
  if (json === undefined)
    return { tone: 'bad', title: 'Invalid health check response', remedy: 'Check the server logs.' };
  const { status, code, reason, warning } = fieldsOf(json);
  if (status === 'ready') {
    return typeof warning === 'string'
      ? { tone: 'warn', title: 'This node is ready, with a warning', remedy: warning }
      : { tone: 'good', title: 'This node is serving reads and writes' };
  }
  const meaning = isErrorCode(code) ? errorDescriptions[code] : undefined;
  return {
    tone: 'bad',
    title: `This node is not ready: ${textOf(reason)}`,
    ...(meaning === undefined ? {} : { remedy: meaning }),
  };
}

/** Reports the remaining fault tolerance and any unreachable nodes. */
export function adviseOnCluster(members: readonly Member[]): Advice {
  const voters = members.filter(({ isVoter }) => isVoter);
  const isUp = (member: Member): boolean => member.isSelf || member.roundTripMs !== undefined;
  const missing = members.filter((member) => !isUp(member)).map(({ nodeId }) => nodeId);
  const majority = Math.floor(voters.length / 2) + 1;
  const spare = voters.filter(isUp).length - majority;
  const start = missing.length === 0 ? undefined : `Restart ${missing.join(' and ')}, or check the network.`;
  if (!members.some(({ isLeader }) => isLeader)) {
    return {
      tone: 'bad',
      title: 'No leader: the log cannot accept or serve events',
      remedy: start ?? 'An election takes about a second. If this persists, check the server logs.',
    };
  }
  if (voters.length === 1) {
    return {
      tone: 'good',
      title: 'Single-node cluster',
      remedy: 'A three-node cluster tolerates one node failure: see docs/guides/cluster.md.',
    };
  }
  if (spare < 0)
    return { tone: 'bad', title: 'Quorum lost: the log cannot accept or serve events', remedy: start };
  const title =
    spare === 0
      ? 'The cluster cannot tolerate another node failure'
      : `The cluster tolerates ${spare === 1 ? '1 node failure' : `${spare} node failures`}`;
  return { tone: missing.length > 0 ? 'warn' : 'good', title, remedy: start };
}
