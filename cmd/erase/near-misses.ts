// Finds the longer identifiers that contain a word of an erasure. They may be the same person's.
import { omitUndefined } from '../../src/base/options.ts';
import { decodePayload, parseDocument, textsOf } from '../../src/search/document.ts';
import { ValueCounter, type ValueCounts } from '../../src/search/folds.ts';
import { parseQuery, termsOf } from '../../src/search/parse.ts';
import { longerIdentifiers } from '../../src/search/pattern.ts';
import { type Plan, type Selection } from './erase-query.ts';
import { wordOf } from './selection.ts';

const LISTED_MAX = 20;

/** Counts the events that the plan leaves, by identifier. */
export async function findNearMisses({ client, tenant, query }: Selection, plan: Plan): Promise<ValueCounts> {
  const words = termsOf(parseQuery(query)).flatMap(wordOf);
  const counter = new ValueCounter();
  if (words.length === 0) return counter.result();
  const planned = new Set([...plan.versions.values()].flat());
  for await (const { version, event, labels = [] } of client.search('', omitUndefined({ tenant }))) {
    if (!event || planned.has(version)) continue;
    const source = decodePayload(event);
    const text = [...labels, ...textsOf(source, parseDocument(source))].join('\n').normalize();
    counter.add(new Set(words.flatMap((word) => longerIdentifiers(word, text))));
  }
  const { values, overflow } = counter.result();
  return {
    values: values.slice(0, LISTED_MAX),
    overflow: values.slice(LISTED_MAX).reduce((sum, { count }) => sum + count, overflow),
  };
}
