// The lines of --format ndjson. Each has an `event` that is not blank, which Splunk requires.
import { type Match } from '../../core/search/verify/match.ts';
import { encodeBase64 } from '../../core/crypto/encoding.ts';
import { eventJson } from '../../core/verify/logged-event.ts';
import { type Names } from './names/parties.ts';
import { parseStructured } from './structured-payload.ts';

/** Includes control characters, which receivers trim like spaces. */
const BLANK = /^[\s\p{Control}]*$/u;

/** `event` comes last, so that a pattern finds the line's own fields before the payload's. */
export function ndjsonLine(match: Match, checkpoint?: string, unverifiedNames?: Names): string {
  const { payload, text = '', payloadStatus, eventTime, verified } = match;
  const isText = !BLANK.test(text);
  const payloadBase64 = payload && !isText ? encodeBase64(payload) : undefined;
  const fields = eventJson({ ...match, payload: undefined, text: undefined });
  const members = { ...fields, eventTime, verified, checkpoint, payloadBase64, unverifiedNames };
  const head = JSON.stringify(members).slice(0, -1);
  const content = isText
    ? embed(text)
    : JSON.stringify({ 'qed:payload': payload ? 'base64' : payloadStatus });
  return `${head},"event":${content}}`;
}

/** Copies the text, so that numbers keep their digits. JSON has line breaks only between tokens. */
function embed(text: string): string {
  return parseStructured(text) ? text.replace(/[\n\r][ \t\n\r]*/g, '') : JSON.stringify(text);
}
