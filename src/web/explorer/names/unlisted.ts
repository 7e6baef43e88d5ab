// Compares the node's list of identifiers and actions with the verified events. Without this, a
// node could hide a person's events from a search by name, by leaving out the identifier.
import { type ReadClient } from '../../../client/client.ts';
import { valuesOf } from '../../../client/display/columns.ts';
import { type SearchOptions } from '../../../client/search/api.ts';
import { searchOptionsOf, type ExplorerQuery } from '../query.ts';
import { NAMED_FIELDS, VALUES_MAX, type ValueLists } from './name-search.ts';

export interface UnlistedRequest {
  readonly query: ExplorerQuery;
  readonly versions: { readonly from: number; readonly to?: number };
  readonly listed: ValueLists;
}

/** Reads the query's period within `versions`. Returns up to `VALUES_MAX` values of each field. */
export async function readUnlisted(
  client: ReadClient,
  { query, versions, listed }: UnlistedRequest,
  { signal }: Pick<SearchOptions, 'signal'> = {},
) {
  const fields = NAMED_FIELDS.map((name) => ({
    name,
    known: new Set(listed[name]?.values.map(({ value }) => value)),
    found: new Set<string>(),
  }));
  const search = client.search('', { ...searchOptionsOf(query), ...versions, notes: false, signal });
  for await (const event of search) {
    const values = valuesOf(event);
    for (const { name, known, found } of fields)
      for (const value of values.get(name) ?? [])
        if (!known.has(value) && found.size < VALUES_MAX) found.add(value);
  }
  // An aborted search ends without an error.
  signal?.throwIfAborted();
  const unlisted: ValueLists = Object.fromEntries(
    fields.map(({ name, found }) => [name, { values: Array.from(found, (value) => ({ value })) }]),
  );
  return { unlisted, status: search.status };
}
