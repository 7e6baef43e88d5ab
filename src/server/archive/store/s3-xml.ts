// Reads the XML of S3's responses.
import { parseXml, XmlElement } from '@rgrove/parse-xml';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';

/** Above a page of 1,000 versions with the longest keys. Bounds the memory of the parsed tree. */
const XML_BYTES_MAX = 8 * 1024 * 1024;
/**
 * S3 lists keys with characters that XML forbids. They become spaces, so that such a foreign key is
 * skipped like any invalid name, instead of failing its page.
 */
const CONTROL_REFERENCE = /&#(?:x0*(?:1?[\da-f]|fff[ef])|0*(?:[12]?\d|3[01]|6553[45]));/gi;

/** The root element. Undefined unless the bytes are a complete, well-formed document. */
export function parseRoot(bytes: Uint8Array): XmlElement | undefined {
  if (bytes.length > XML_BYTES_MAX) return undefined;
  try {
    return parseXml((decodeUtf8(bytes) ?? '').trim().replace(CONTROL_REFERENCE, ' ')).root ?? undefined;
  } catch {
    return undefined;
  }
}

/** The child elements that have one of the names, in document order. */
export function childrenOf(parent: XmlElement | undefined, ...names: string[]): XmlElement[] {
  const elements = parent?.children.filter((child) => child instanceof XmlElement) ?? [];
  return elements.filter(({ name }) => names.includes(name));
}

/** The text of a child element. Undefined if it is absent or empty. */
export function textOf(parent: XmlElement | undefined, name: string): string | undefined {
  return childrenOf(parent, name)[0]?.text || undefined;
}
