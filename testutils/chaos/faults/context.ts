// Context and helpers shared by the fault cases.
import { type Cluster, type ClusterNode, type Runner } from '../../../cmd/cluster/local/layout.ts';
import { type Random } from '../../fixtures/random.ts';
import { type Agents } from './agents.ts';
import { type FaultArchive } from './archive.ts';
import { type Gateway } from './deployment.ts';
import { type FullDisk } from './disk.ts';
import { type FaultNetwork } from './network.ts';
import { type Workload } from './workload.ts';

export interface FaultContext {
  readonly cluster: Cluster;
  readonly network: FaultNetwork;
  readonly archive: FaultArchive;
  readonly disk: FullDisk;
  readonly gateway: Gateway;
  readonly agents: Agents;
  readonly load: Workload;
  readonly random: Random;
  readonly report: (line: string) => void;
}

export interface Round extends FaultContext {
  /** Selects the variant of a case. Starts at the seed. */
  readonly round: number;
  readonly leader: ClusterNode;
}

export type Cut = readonly [from: Runner, to: Runner];

export const between = (random: Random, low: number, high: number): number => low + random.below(high - low);
export const namesOf = (runners: readonly Runner[]): string => runners.map(({ nodeId }) => nodeId).join(', ');

export function bothWays(one: Runner, others: readonly Runner[]): Cut[] {
  return others
    .filter((other) => other !== one)
    .flatMap((other) => [
      [one, other],
      [other, one],
    ]);
}
