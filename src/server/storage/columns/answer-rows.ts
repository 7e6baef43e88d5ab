// Answers a question by evaluating payloads: for a part without columns, for the rows that columns
// cannot decide, and for the events of a label chain.
import { evaluate } from '../../../core/search/evaluate.ts';
import { type SearchedEvent } from '../../../core/search/event.ts';
import { rulesAt, type RuleHistory } from '../../../core/search/rule-history.ts';
import { fieldNamesOf } from './field-names.ts';
import { AnswerMerger } from './merge.ts';
import { type Answer, type Checkpoint, type Question, type Row } from './question.ts';
import { eventOfRow, tenantOfRow } from './row.ts';
import { historyOf } from './rules.ts';

/** Ignores rows outside the scope. Any order works, but a page is fastest in its own. */
export function answerFromRows(
  question: Question,
  rows: Iterable<Row>,
  checkpoint: Checkpoint = () => undefined,
): Answer {
  const { scope, page } = question;
  const merger = new AnswerMerger(question);
  const histories = new Map<string, RuleHistory>();
  for (const row of rows) {
    checkpoint();
    const { version } = row;
    if (version < scope.first || version >= scope.end) continue;
    if (page?.sort === 'version' && merger.followsPage({ version, time: 0 })) continue;
    if (scope.label !== undefined && !row.labels.includes(scope.label)) continue;
    const tenantId = tenantOfRow(row);
    if (scope.tenantId !== undefined && tenantId !== scope.tenantId) continue;
    if (!histories.has(tenantId)) histories.set(tenantId, historyOf(question.histories, tenantId));
    const history = histories.get(tenantId)!;
    const event = eventOfRow(row, { rules: rulesAt(history, version), current: rulesAt(history, Infinity) });
    addEvent(question, version, event, merger, checkpoint);
  }
  return merger.answer();
}

function addEvent(
  question: Question,
  version: number,
  event: SearchedEvent,
  merger: AnswerMerger,
  checkpoint: Checkpoint,
): void {
  const { query, range, page, buckets, listsFields, soughtFields = [] } = question;
  const { since, until } = range.bounds;
  const time = () => (range.time === 'log' ? event.data.time : event.time());
  const valuesOf = (field: string) => {
    checkpoint();
    return event.values(field);
  };
  const truth = evaluate(query, event, checkpoint);
  const sought = soughtFields.filter((field) => !merger.foundFields.has(field));
  // Most events end here, without having been parsed.
  if (truth === false && !listsFields && sought.length === 0) return;
  if ((since !== undefined && time() < since) || (until !== undefined && time() > until)) return;

  if (listsFields) for (const name of fieldNamesOf(event)) merger.fields.add(name);
  for (const field of sought) if (valuesOf(field).length > 0) merger.foundFields.add(field);
  if (truth === undefined) merger.undecided.push(version);
  if (truth !== true) return;
  if (page) {
    merger.addMatch({ version, time: page.sort === 'time' ? time() : 0 });
    return;
  }
  merger.count++;
  if (buckets) merger.addTime(time());
  for (const counts of merger.by) {
    const values = valuesOf(counts.field);
    if (values.length === 0) counts.missing++;
    for (const value of values) counts.values.add(value);
  }
}
