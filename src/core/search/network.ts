// Finds the IPv4 and IPv6 addresses of a CIDR range in text.
import { type TextRange } from './pattern.ts';

/** A CIDR range. IPv4 addresses are mapped into IPv6. */
export interface Network {
  readonly address: bigint;
  readonly hostBits: bigint;
}

const IPV4 = /(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?!\w|\.\d)(?:\/\d{1,3}\b)?/g;
const IPV6 =
  /(?<![\w.])(?:[\da-f]{1,4}|(?<!:)(?=::))(?::[\da-f]{0,4}){2,8}(?:\.\d{1,3}){0,3}(?!\w)(?:\/\d{1,3}\b)?/gi;

function hexOfIpv4(text: string): string | undefined {
  const bytes = text.split('.');
  if (bytes.length !== 4 || !bytes.every((byte) => /^\d{1,3}$/.test(byte) && Number(byte) < 256))
    return undefined;
  const hex = bytes.map((byte) => Number(byte).toString(16).padStart(2, '0')).join('');
  return `${hex.slice(0, 4)}:${hex.slice(4)}`;
}

function parseAddress(text: string): bigint | undefined {
  const full = text.includes(':') ? text : `::ffff:${text}`;
  const tail = full.slice(full.lastIndexOf(':') + 1);
  const halves = (full.slice(0, full.length - tail.length) + (hexOfIpv4(tail) ?? tail)).split('::');
  const [left = [], right = []] = halves.map((half) => (half === '' ? [] : half.split(':')));
  const omitted = 8 - left.length - right.length;
  if (halves.length === 1 ? omitted !== 0 : halves.length > 2 || omitted < 1) return undefined;
  if (!text.includes(':') && hexOfIpv4(text) === undefined) return undefined;
  const groups = [...left, ...Array<string>(omitted).fill('0'), ...right];
  if (!groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return undefined;
  return BigInt(`0x${groups.map((group) => group.padStart(4, '0')).join('')}`);
}

/** Parses a CIDR range. Undefined unless the text is an address, a slash and a prefix length. */
export function parseNetwork(text: string): Network | undefined {
  const [, base = '', length] = /^([\da-f:.]{2,45})\/(\d{1,3})$/i.exec(text) ?? [];
  const address = parseAddress(base);
  const hostBits = (base.includes(':') ? 128 : 32) - Number(length);
  return address !== undefined && hostBits >= 0 ? { address, hostBits: BigInt(hostBits) } : undefined;
}

/** A global expression that finds every text with an address of an IPv4 range, and few others. */
export function networkNeedle(range: string): RegExp | undefined {
  const [base = '', length] = range.split('/');
  const fixedBytes = base.split('.').slice(0, Math.floor(Number(length) / 8));
  if (base.includes(':') || fixedBytes.length === 0) return undefined;
  // In IPv6 notation, the bytes follow ffff and may be in hex.
  return new RegExp(`${fixedBytes.map(Number).join(String.raw`\.0{0,2}`)}|ffff:`, 'gi');
}

/**
 * Locates the network's addresses in the text. A CIDR range in the text matches only if it equals
 * the network, so that 0.0.0.0/0 finds the open firewall rules.
 */
export function locateAddresses(network: Network, text: string, matchesMax: number): readonly TextRange[] {
  const { hostBits } = network;
  const ranges: TextRange[] = [];
  for (const expression of [IPV4, IPV6])
    for (const { 0: found, index } of text.matchAll(expression)) {
      const written = parseNetwork(found);
      if (written && written.hostBits !== hostBits) continue;
      // A colon can follow an address as punctuation.
      const address = parseAddress(found.replace(/\/.*|(?<!:):$/, ''));
      if (address === undefined || address >> hostBits !== network.address >> hostBits) continue;
      if (ranges.push([index, index + found.length]) === matchesMax) return ranges;
    }
  return ranges;
}
