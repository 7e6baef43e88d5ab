// What the preview of an erasure says about the viewer's option `actors`.

/** Undefined unless the events are indexed by a field from which the viewer can name a person. */
export function describeListedActors(indexedFields: ReadonlySet<string>): string | undefined {
  if (!indexedFields.has('actor.id') && !indexedFields.has('onBehalfOf.id')) return undefined;
  return 'The viewer still shows who acted, if your application lists them in "actors". Remove anyone who has asked to be forgotten from that list.';
}
