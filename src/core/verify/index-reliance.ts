// The words for a result that relies on an index: the chains, or the hyper tree.
//
// A proof shows what the log's signed index contains, but only a replay shows that the index
// matches the events. A log that holds its signing key can therefore hide an event from such a
// result.

/**
 * The part of a result that is false if the index is wrong. Inclusion never depends on the index.
 */
export type IndexClaim =
  | 'completeness'
  | 'absence'
  | 'the first version'
  | 'absence or the first version'
  | 'the absence of a legal hold or extension';

export interface IndexReliance {
  /** Set if this part of the result is true only if the log built its index correctly. */
  readonly reliesOnIndex?: IndexClaim | undefined;
}

export const RELIES_ON_INDEX = "relies on the log's index";

/** The short form of `RELIES_ON_INDEX`, for a headline. */
export const BY_INDEX = 'by the index';

/** The notes on a result's reliance on the index. Empty if it does not rely on one. */
export function indexNotes({ reliesOnIndex }: IndexReliance): readonly string[] {
  return reliesOnIndex === undefined ? [] : [`${reliesOnIndex} ${RELIES_ON_INDEX}`];
}

export function withIndexNote(summary: string, verdict: IndexReliance): string {
  return [summary, ...indexNotes(verdict)].join('; ');
}

export function byIndex(headline: string, { reliesOnIndex }: IndexReliance): string {
  return reliesOnIndex === undefined ? headline : `${headline}, ${BY_INDEX}`;
}
