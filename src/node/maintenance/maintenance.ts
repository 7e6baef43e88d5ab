// The maintenance that a node runs beyond sealing and refilling its own segments: purging, repair
// and the archive. docs/design/storage.md says what each loop may delete.
import { createNodeArchive, type ArchiveConfig, type NodeArchive } from '../archive/node-archive.ts';
import { type Node, type NodeContext, type Service } from '../node.ts';
import { purgeService } from './purge.ts';
import { createRepairService, type RepairService } from './repair/service.ts';

export interface MaintenanceOptions {
  /** The data directory. Without it, scrubbing does not save its progress. */
  readonly path: string | undefined;
  readonly archive: ArchiveConfig | undefined;
}

export interface Maintenance {
  /**
   * Idle, and without resources, until it is started. That needs cosigned checkpoints, so the
   * owner of the outbox starts it, and closes it before the outbox.
   */
  readonly archive: NodeArchive | undefined;
  readonly repair: RepairService;
  /** They start and close with the node. */
  readonly services: readonly Service[];
}

export function createMaintenance(
  node: Node,
  context: NodeContext,
  options: MaintenanceOptions,
): Maintenance {
  const purge = purgeService(node, context);
  const archive = options.archive && createNodeArchive({ ...options.archive, node, context });
  const repair = createRepairService(node, context, { path: options.path, archive });
  return { archive, repair, services: [purge, repair] };
}
