// Parses flag values. Errors name the flag and are raised before any resource is opened.
import { type Options } from 'yargs';
import { readFileSync } from 'node:fs';
import { getCACertificates } from 'node:tls';
import { trimTrailingSlashes } from '../../src/core/base/address.ts';
import { parseDuration } from '../../src/core/base/duration.ts';
import { decodeTextFile } from '../../src/core/crypto/encoding.ts';
import { parsePolicy, type Policy } from '../../src/core/crypto/policy.ts';
import { reasonOf, usage } from '../../src/core/base/errors.ts';

export { usage };

/** A repeatable, comma-separated flag. Without `nargs`, yargs would consume later arguments. */
export const listOption = { type: 'string', array: true, nargs: 1 } as const;

/** Lists options under a heading in the help. */
export function inGroup<const Table extends Record<string, Options>>(group: string, table: Table): Table {
  const entries = Object.entries(table).map(([name, option]) => [name, { ...option, group }]);
  return Object.fromEntries(entries) as Table;
}

/** Flattens a repeatable, comma-separated flag. */
export function splitList(given: string | readonly string[] = []): readonly string[] {
  return [given]
    .flat()
    .flatMap((text) => text.split(','))
    .map((text) => text.trim())
    .filter((text) => text !== '');
}

/** HTTP URLs without a slash at the end. Also accepts `host:port` and TCP multiaddrs. */
export function readUrls(given: string | readonly string[] | undefined, flag: string): readonly string[] {
  return splitList(given).map((text) => {
    const url = multiaddrUrl(text) ?? (/^(?:[a-z]+:\/|https?\/)/i.test(text) ? text : `http://${text}`);
    // The URL parser alone would repair missing or extra slashes, and find a host in a path.
    if (/^https?:\/\/[^/\s]\S*$/i.test(url) && URL.canParse(url)) return trimTrailingSlashes(url);
    throw usage(`${flag}: ${JSON.stringify(text.slice(0, 120))} is not an HTTP URL`, {
      hint: 'Example: http://127.0.0.1:8800.',
    });
  });
}

function multiaddrUrl(text: string): string | undefined {
  const match = /^\/(ip[46]|dns[46]?)\/([\w.:-]+)\/tcp\/(\d+)(?:\/http|(\/https|\/tls\/http))?$/.exec(text);
  if (!match) return undefined;
  const [, protocol, host = '', port = '', tls] = match;
  return `${tls ? 'https' : 'http'}://${protocol === 'ip6' ? `[${host}]` : host}:${port}`;
}

export function readBytes(path: string, flag: string, hint?: string): Uint8Array {
  try {
    return readFileSync(path);
  } catch (cause) {
    throw usage(`${flag}: ${path} cannot be read: ${reasonOf(cause)}`, { cause, hint });
  }
}

export function readText(path: string, flag: string, hint?: string): string {
  return decodeTextFile(readBytes(path, flag, hint));
}

export function readPolicy(path: string | undefined, flag: string): Policy | undefined {
  // A trust file is also accepted. Its other keys do not concern witnesses.
  const ignored = { next: () => undefined, past: () => undefined };
  return path === undefined ? undefined : parsePolicy(readText(path, flag), ignored);
}

const UNITS = { M: 2 ** 20, G: 2 ** 30, T: 2 ** 40 } as const;

/** The bytes of a size such as 512M, 1.5G, 2Gi or 2gb. As in Docker, all units are binary. */
export function parseSize(text: string): number | undefined {
  const [, digits, unit] = /^(\d{1,6}(?:\.\d{1,6})?) ?([MGT])I?B?$/.exec(text.toUpperCase()) ?? [];
  return unit === undefined ? undefined : Math.floor(Number(digits) * UNITS[unit as keyof typeof UNITS]);
}

export function readSize(text: string | undefined, flag: string): number | undefined {
  if (text === undefined) return undefined;
  const bytes = parseSize(text) ?? NaN;
  if (bytes >= 64 * UNITS.M) return bytes;
  throw usage(`${flag}: expected a size of at least 64M, such as 512M or 4G`);
}

export function readCount(count: number, flag: string): number {
  if (Number.isSafeInteger(count) && count > 0) return count;
  throw usage(`${flag}: expected a positive integer`);
}

/** Reads a duration such as 2m, or a number of seconds, and returns milliseconds. */
export function readSeconds(given: string | number, flag: string, min = 0, max = 86_400): number {
  const text = String(given);
  // Unlike the other units, seconds can be zero or a fraction.
  const [, digits] = /^([\d.]+)s?$/.exec(text) ?? [];
  const seconds = digits === undefined ? (parseDuration(text) ?? NaN) / 1000 : Number(digits);
  if (seconds >= min && seconds <= max) return seconds * 1000;
  throw usage(`${flag}: not a duration from ${min} to ${max} seconds, such as 3s or 2m`);
}

/**
 * The CAs that `--tls-ca` adds, with those that Node trusts anyway, such as NODE_EXTRA_CA_CERTS.
 * TLS options take only a whole list.
 */
export function readCa(path: string | undefined): string | undefined {
  const added = readCertificates(path, '--tls-ca');
  if (added === undefined) return undefined;
  const trusted = getCACertificates();
  // A Node that uses OpenSSL's store lists neither that store nor its own certificates.
  const usesOpenSslStore = !trusted.includes(getCACertificates('bundled')[0]!);
  return [added, ...trusted, ...(usesOpenSslStore ? getCACertificates('system') : [])].join('\n');
}

export function readCertificates(path: string | undefined, flag: string): string | undefined {
  const hint = 'Pass the certificate of the CA in PEM format, such as ca.pem from qed generate certs.';
  const text = path === undefined ? undefined : readText(path, flag, hint);
  // Node.js would ignore other content, and then trust no server.
  if (text === undefined || text.includes('CERTIFICATE-----')) return text;
  throw usage(`${flag}: ${path} contains no certificate`, { hint });
}
