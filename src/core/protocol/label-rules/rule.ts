// A label rule derives labels `name:value` from the values at a JSON Pointer in each payload.
import { encodeUtf8, isUnicode } from '../../crypto/encoding.ts';
import { reservedPrefix } from '../labels.ts';
import { isName } from '../writer-identity.ts';

export const RULES_MAX = 15;
export const POINTER_BYTES_MAX = 256;
export const RULE_TYPES = ['value', 'date'] as const;

export interface LabelRule {
  readonly name: string;
  /** The JSON Pointer (RFC 6901) of the value. In an array, `*` matches every element. */
  readonly pointer: string;
  readonly type: (typeof RULE_TYPES)[number];
}

export function isRuleName(name: unknown): name is string {
  return isName(name) && reservedPrefix(`${name}:`) === undefined;
}

export function isPointer(pointer: unknown): pointer is string {
  if (typeof pointer !== 'string' || !isUnicode(pointer)) return false;
  return encodeUtf8(pointer).length <= POINTER_BYTES_MAX && !/^[^/]|~(?![01])/.test(pointer);
}

/** The unescaped reference tokens. */
export function pointerTokens(pointer: string): readonly string[] {
  return pointer
    .split('/')
    .slice(1)
    .map((token) => token.replaceAll('~1', '/').replaceAll('~0', '~'));
}
