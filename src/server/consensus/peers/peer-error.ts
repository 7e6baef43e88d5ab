// Errors between nodes, as JSON.
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { isErrorCode, QedError } from '../../../core/base/errors.ts';
import { fieldsOf } from '../../../core/base/json.ts';

const TEXT_MAX = 1_000;

export function toQedError(error: unknown): QedError {
  return error instanceof QedError ? error : new QedError('bug', String(error), { cause: error });
}

export function formatError({ code, message, hint }: QedError): Uint8Array {
  const cut = (text: string | undefined): string | undefined => text?.slice(0, TEXT_MAX);
  return encodeUtf8(JSON.stringify({ code, message: cut(message), hint: cut(hint) }));
}

/** Returns undefined if the bytes are not such an error. */
export function parseError(bytes: Uint8Array): QedError | undefined {
  const { code, message, hint } = fieldsOf(decodeJson(bytes));
  if (!isErrorCode(code) || typeof message !== 'string') return undefined;
  return new QedError(code, message, typeof hint === 'string' ? { hint } : {});
}
