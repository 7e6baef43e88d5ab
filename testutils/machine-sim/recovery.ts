// qed recover --deployment on a simulated machine, after the operator has copied the keys back.
import { recoverDeployment } from '../../cmd/recover/deployment.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { recover } from '../../src/server/recovery/recover.ts';
import { type Connection } from './bucket.ts';
import { copyTree, type Machine } from './machine.ts';
import { type World } from './world.ts';

export interface Recovery extends Omit<Connection, 'isRefused'> {
  readonly from?: string | undefined;
  /** Replaces the location in the saved settings. */
  readonly location?: string | undefined;
  readonly isDryRun?: boolean;
}

/** The caller lets the time pass. */
export async function runRecovery(world: World, machine: Machine, recovery: Recovery): Promise<void> {
  const { from, location, isDryRun = false, ...hooks } = recovery;
  const { bucket, mutation } = world.around;
  const connect = (name: string) => bucket.connect(name, { ...hooks, isRefused: () => machine.isRefused });
  copyTree(world.savedKeys, machine.folder);
  machine.mount();
  if (location !== undefined) machine.location = location;
  await recoverDeployment({
    folder: machine.folder,
    keyPath: undefined,
    isDryRun,
    async recover({ path, archive, trust, ...flags }, signer) {
      const source = from ?? flags.from;
      const report = await (mutation.recover ?? recover)({
        path,
        trust,
        signer,
        archive: connect(archive),
        from: source === undefined ? undefined : archiveFiles(connect(source)),
        isForSoleWriter: true,
        acceptsDataLoss: true,
        isDryRun,
        now: Date.now,
      });
      return report.trust;
    },
  });
}
