// Parses API responses, ignoring unknown fields for forward compatibility. Proofs and signed
// snapshots have strict parsers in protocol/proofs/proof.ts.
import { createJsonReader } from '../core/base/json.ts';
import { QedError } from '../core/base/errors.ts';

/** Self-reported node information. Not verified. */
export interface Info {
  readonly nodeId: string;
  readonly origin: string;
  readonly vkey: string;
  readonly role: string;
  /** The last version; null while the log is empty. */
  readonly version: number | null;
  readonly software: string;
  /** The origins of the pages that may embed the console. */
  readonly embedOrigins: readonly string[];
  /** The raw response. */
  readonly all: Readonly<Record<string, unknown>>;
}

export function readInfo(json: unknown): Info {
  const all = readFields(json, 'info');
  const text = (name: string): string => {
    const value = all[name];
    return typeof value === 'string' ? value : '';
  };
  const { version, embedOrigins } = all;
  return {
    nodeId: text('nodeId'),
    origin: text('origin'),
    vkey: text('vkey'),
    role: text('role'),
    version: version === null || version === undefined ? null : readNumber(version, 'version'),
    software: text('software'),
    embedOrigins: Array.isArray(embedOrigins) ? embedOrigins.filter((one) => typeof one === 'string') : [],
    all,
  };
}

const { readFields, readNumber } = createJsonReader(malformed);

function malformed(what: string, reason: string): QedError {
  return new QedError('server-failed', `malformed response: ${what} ${reason}`);
}
