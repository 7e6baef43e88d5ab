// A header's `writer`: the name of the credential, if any, and the gateway range, if any.

/** The highest gateway range. Ranges are stored permanently, so their number is bounded. */
export const RANGE_MAX = 65_535;
/** The prefix of the names of API keys that are configured on a node instead of being logged. */
export const LOCAL_PREFIX = 'local:';
/** The prefix of the names of people who sign in. They only read, so they are never a writer. */
export const OIDC_PREFIX = 'oidc:';

const WRITER = /^((?:local:)?[\w.-]{1,64})?(?:@gateway:(0|[1-9]\d{0,4}))?$/;

export interface Writer {
  /** The name of the credential that appended the event. Empty without authentication. */
  readonly credential: string;
  readonly range?: number | undefined;
}

/** True for a valid name of a logged credential or a label rule. */
export function isName(name: unknown): name is string {
  return typeof name === 'string' && /^[\w.-]{1,64}$/.test(name);
}

export function isOidcName(name: string): boolean {
  return /^oidc:[\w.|-]{1,64}$/.test(name);
}

export function formatWriter({ credential, range }: Writer): string {
  return range === undefined ? credential : `${credential}@gateway:${range}`;
}

/**
 * The last writer that was parsed, cached because consecutive events mostly have the same writer.
 */
let last = { text: '', parsed: parse('') };

export function parseWriter(text: string): Writer | undefined {
  if (text !== last.text) last = { text, parsed: parse(text) };
  return last.parsed;
}

function parse(writer: string): Writer | undefined {
  const match = WRITER.exec(writer);
  if (!match) return undefined;
  const [, credential = '', range] = match;
  if (range === undefined) return { credential };
  return Number(range) <= RANGE_MAX ? { credential, range: Number(range) } : undefined;
}
