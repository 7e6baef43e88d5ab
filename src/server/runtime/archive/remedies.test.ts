// `docker compose restart` keeps a container's old settings, so "restart" alone is no remedy.
import { unusableLog } from '../../http-toolkit/monitoring-routes.ts';
import { describeObstacle } from './obstacles.ts';

const APPLY = 'under Compose, run docker compose up --detach';

it.each([
  'unreachable',
  'unreachable-after-other',
  'foreign',
  'moved',
  'other-location',
  'cannot-move',
  'empty-location',
  'no-log',
] as const)('the remedy for %s names the command that applies an edited setting', (obstacle) =>
  expect(describeObstacle(obstacle, 'qed recover').remedy).toContain(APPLY),
);

it('the remedy for a relay or feed that cannot use the log names that command too', () => {
  expect(unusableLog('unauthorized').remedy).toContain(APPLY);
});
