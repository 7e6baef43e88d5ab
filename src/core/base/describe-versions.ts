// A range of events, for messages: "version 1", "versions 1 to 2".

/** Describes the versions from `first` to `last`, both included. */
export function describeVersions(first: number, last: number): string {
  return first === last ? `version ${first}` : `versions ${first} to ${last}`;
}
