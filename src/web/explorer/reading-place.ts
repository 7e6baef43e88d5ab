// Keeps the reader's place in a table whose rows change their height, as when an event opens beside
// it. Positions are counted in rows, and may be fractions.

export interface Viewport {
  /** The position at the upper edge. */
  readonly top: number;
  readonly rowHeight: number;
  /** The height that the rows have on the screen, in pixels. */
  readonly height: number;
}

/**
 * The new position of the upper edge. If the `anchor` row was in view, it stays at its place on the
 * screen, or as near as shows all of it. Otherwise the top row stays.
 */
export function topAfterResize(
  before: Viewport,
  after: Omit<Viewport, 'top'>,
  anchor: number | undefined,
): number {
  if (anchor === undefined) return before.top;
  const offset = (anchor - before.top) * before.rowHeight;
  if (offset <= -before.rowHeight || offset >= before.height) return before.top;
  return anchor - Math.max(0, Math.min(offset, after.height - after.rowHeight)) / after.rowHeight;
}
