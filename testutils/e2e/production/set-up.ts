// What the two recommended set-ups have in common.
import { type Site } from './site.ts';

export const RETENTION = '--lifetime 365d --minimum-age 90d';

export const toFlag = (variable: string): string =>
  variable.replace('QED_', '--').replaceAll('_', '-').toLowerCase();

export interface SetUp {
  /** Appends, verified reads and feeds work. */
  readonly expectToWork: () => Promise<void>;
  /** The status commands report nothing, and no agent has ever sent an alert. */
  readonly expectHealthy: () => Promise<void>;
  /** Restarts every service. */
  readonly restart: () => Promise<void>;
  /** Changes the signing key as planned. */
  readonly changeKey: () => Promise<void>;
}

export async function expectStatus(site: Site, flags: string, nodeCount: number): Promise<void> {
  const status: unknown = JSON.parse(await site.run(`status --json ${flags}`));
  expect(status).toMatchObject({ problems: [], warnings: [] });
  expect(status).toHaveProperty('nodes.length', nodeCount);
}
