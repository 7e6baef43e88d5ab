// Which identifiers and typed texts the viewer exchanges with its host.
import { QUESTION_CHARS_MAX } from '../../../client/viewer/messages.ts';

export function isAskable(text: unknown): text is string {
  return typeof text === 'string' && text !== '' && text.length <= QUESTION_CHARS_MAX && text.isWellFormed();
}
