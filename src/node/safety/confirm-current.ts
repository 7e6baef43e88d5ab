// Expiry is irreversible, so it needs a stronger guarantee than a linearizable read.
import { QedError } from '../../base/errors.ts';
import { type Node } from '../node.ts';

/**
 * Resolves when this node has every acknowledged event, and so every hold. A restored etcd serves
 * linearizable reads without its lost records, but gives a node no route until a majority of the
 * nodes has confirmed its revision.
 */
export async function confirmCurrent(
  { reader, cluster }: Pick<Node, 'reader' | 'cluster'>,
  signal: AbortSignal,
): Promise<void> {
  await reader.linearize(signal);
  if (cluster.status().routeId === undefined)
    throw new QedError('no-leader', 'cannot rule out a hold without a majority of the nodes');
}
