// The node and the proxy each have a list of the public routes.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { FILES } from './console-routes.ts';
import { PUBLIC_ROUTES } from './public-routes.ts';

/** Every text that a pattern of groups and alternatives matches. Other syntax stays as it is. */
function expand(pattern: string): string[] {
  const group = /\(([^()]*)\)(\??)/.exec(pattern);
  if (!group) return [pattern];
  const choices = [...group[1]!.split('|'), ...(group[2] ? [''] : [])];
  return choices.flatMap((choice) => expand(pattern.replace(group[0], () => choice)));
}

it('the Caddyfile passes exactly the routes of the public listener to the node', () => {
  const caddyfile = readFileSync(join(import.meta.dirname, '../../../deploy/Caddyfile'), 'utf8');
  const [, list = ''] = /\{destination\} \{\n([^]*?)\n\t\tdefault none\n/.exec(caddyfile) ?? [];
  const passed = list
    .split('\n')
    .filter((line) => !/^\t\t#| (feed|health)$/.test(line))
    // A line of another form stays whole, and so fails the comparison.
    .flatMap((line) => expand(line.replace(/^\t\t"~\^(.*)\(\\\?\|\$\)" \w+$/, '$1')))
    .map((route) => route.replaceAll('\\.', '.').replace(/\/(\[0-9\]\+|0)$/, '/:version'));
  const served = [...PUBLIC_ROUTES]
    .filter((route) => route !== 'GET /readyz')
    .flatMap((route) => [route, route.replace('GET', 'HEAD')]);
  expect([...new Set(passed)].sort()).toEqual([...new Set(served)].sort());
});

it('every public route exists', async () => {
  const { app, close } = await openTestApi();
  const routes = [...app.policies.keys(), ...FILES.map(([path]) => `GET ${path}`)];
  await close();
  expect([...PUBLIC_ROUTES].filter((route) => !routes.includes(route))).toEqual([]);
});
