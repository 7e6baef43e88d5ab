// Tells the operator that someone has edited or deleted stored events. Once the file is
// repaired, only the log and ../../recent-edits.ts still show that.
import { logThrottled } from '../../../../core/base/logger.ts';
import { parseObjectName } from '../../../archive/object-names.ts';
import { type DamageError } from '../../../storage/sealed/damage.ts';
import { type NodeContext } from '../../node.ts';

export function reportEdit(
  { logger, metrics, now }: Pick<NodeContext, 'logger' | 'metrics' | 'now'>,
  error: DamageError,
): void {
  metrics.lastEdit.set(now() / 1000);
  const { name, tampering } = error.damage;
  const isArchived = parseObjectName(name) !== undefined;
  const finding =
    tampering === 'deleted'
      ? `${name} was deleted or emptied, and not by an erasure, an expiry or an eviction`
      : `${name}${isArchived ? '' : ' or its index'} was edited: the checksums are right, but the content is not what was logged`;
  const place = isArchived ? 'the archive' : 'the data directory';
  logThrottled(logger, 'error', `${finding}. Find out who can write to ${place}`, error);
}
