// Tells the operator that someone has edited the data directory. A repair leaves no other trace.
import { logThrottled } from '../../../../core/base/logger.ts';
import { type DamageError } from '../../../storage/sealed/damage.ts';
import { type NodeContext } from '../../node.ts';

export function reportEdit(
  { logger, metrics, now }: Pick<NodeContext, 'logger' | 'metrics' | 'now'>,
  error: DamageError,
): void {
  metrics.lastEdit.set(now() / 1000);
  const finding = `${error.damage.name} or its index was edited: the checksums are right, but the content is not what was logged`;
  logThrottled(logger, 'error', `${finding}. Find out who can write to the data directory`, error);
}
