// Keeps the order of requests that can fail separately. Pure, and local to the proposing node.
//
// A request enters a record only if each earlier one of its sequence is settled, or precedes it in
// the same record. A record is atomic, and applying it can refuse a request only for good. So it
// does not matter where or why an earlier request has failed: no later one overtakes it.

/** The place of a request in its sequence. */
export interface Place {
  readonly previous: Place | undefined;
  /** True once the request is known to be in the log, or to be refused for good. */
  isSettled: boolean;
}

/** Returns a function that adds a place to the end of the sequence with this name. */
export function createSequences(): (name: string | undefined) => Place {
  const last = new Map<string | undefined, Place>();
  return (name) => {
    const place = { previous: last.get(name), isSettled: false };
    last.set(name, place);
    return place;
  };
}

/** The requests of a record that must be left out, because they would overtake an earlier one. */
export function overtakers<Request extends { readonly place: Place | undefined }>(
  record: readonly Request[],
): Request[] {
  const included = new Set<Place>();
  return record.filter(({ place }) => {
    if (!place) return false;
    let { previous } = place;
    while (previous?.isSettled) previous = previous.previous;
    if (previous && !included.has(previous)) return true;
    included.add(place);
    return false;
  });
}
