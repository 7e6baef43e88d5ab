// Diagram geometry, in SVG viewBox units.

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Ring {
  readonly positions: ReadonlyMap<string, Point>;
  /** Radius of a node's circle. */
  readonly radius: number;
  /** Bounding box: top-left corner, width and height. */
  readonly viewBox: string;
}

/** The diagram's width, which is narrow so that the texts can still be read on a phone. */
const WIDTH = 440;
const RADIUS_MAX = 44;
/** Space for the log above and below the nodes. */
const LOG_HEIGHT = 34;
const CENTRE: Point = { x: WIDTH / 2, y: 0 };

/** Places nodes clockwise, starting at the top. */
export function placeNodes(names: readonly string[]): Ring {
  const count = names.length;
  const reach = count === 1 ? 0 : WIDTH / 2 - RADIUS_MAX - 12;
  const apart = count === 1 ? WIDTH : 2 * reach * Math.sin(Math.PI / count);
  const radius = Math.min(RADIUS_MAX, 0.36 * apart);
  const positions = names.map((name, at): [string, Point] => {
    const angle = (2 * Math.PI * at) / count - Math.PI / 2;
    return [name, { x: CENTRE.x + reach * Math.cos(angle), y: CENTRE.y + reach * Math.sin(angle) }];
  });
  const heights = positions.map(([, { y }]) => y);
  const top = Math.min(...heights) - radius - LOG_HEIGHT;
  const bottom = Math.max(...heights) + radius + LOG_HEIGHT;
  return { positions: new Map(positions), radius, viewBox: `0 ${top} ${WIDTH} ${bottom - top}` };
}

/** Nodes of the upper half have their log above them, because their links go down. */
export const isAbove = ({ y }: Point): boolean => y < CENTRE.y;

/** The edge-to-edge segment between two nodes. Opposite directions are offset in parallel. */
export function segmentBetween(from: Point, to: Point, radius: number): readonly [Point, Point] {
  const dx = to.x - from.x;
  const dy = to.y - from.y;
  const length = Math.hypot(dx, dy) || 1;
  const x = dx / length;
  const y = dy / length;
  const aside = 5;
  const move = ({ x: px, y: py }: Point, along: number): Point => ({
    x: px + x * along - y * aside,
    y: py + y * along + x * aside,
  });
  return [move(from, radius), move(to, -radius)];
}

export function pointOn([from, to]: readonly [Point, Point], progress: number): Point {
  return { x: from.x + (to.x - from.x) * progress, y: from.y + (to.y - from.y) * progress };
}

/** Position of an add marker: on the outer side of the node, away from the links. */
export function beside({ x, y }: Point, radius: number, away: number): Point {
  return { x: x < CENTRE.x ? x - radius - away : x + radius + away, y };
}
