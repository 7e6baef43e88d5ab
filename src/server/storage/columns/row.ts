// Presents a stored row to the evaluator.
import { assert } from '../../../core/base/errors.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { decodeHeader, HEADER_STORED_AT, HEADER_TENANT_AT } from '../../../core/protocol/header.ts';
import { SearchedEvent } from '../../../core/search/event.ts';
import { bytesOf } from './numbers.ts';
import { type Row } from './question.ts';
import { type RuleContext } from './rules.ts';

/** The row's tenant ID, in hex. */
export function tenantOfRow({ header }: Row): string {
  return bytesOf(header).toString('hex', HEADER_TENANT_AT, HEADER_STORED_AT);
}

/** A node has the names of all labels, so it needs no digests. */
export function eventOfRow(
  { time, header, payload, labels }: Row,
  { rules, current }: RuleContext,
): SearchedEvent {
  const decodedHeader = decodeHeader(header);
  assert(decodedHeader !== undefined, 'a stored header is malformed');
  const data = { kind: KIND.client, time, payload, labels, decodedHeader };
  return new SearchedEvent(data, { rules, current, digestOf: undefined });
}
