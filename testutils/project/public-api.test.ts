// Every public function and method has a comment for the editor's tooltip.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { publicFunctions } from './public-api.ts';
import { ROOT } from './sources.ts';

const ENTRIES = ['src/index.ts', 'src/client/index.ts', 'src/client/viewer/mount.ts'];
const functions = publicFunctions(ENTRIES, (path) => readFileSync(join(ROOT, path), 'utf8'));

it('every public function and method has a comment', () => {
  expect(functions.filter(({ comment }) => comment === '')).toEqual([]);
});

it.each([
  'createClient',
  'createGatewayClient',
  'createGateway',
  'openLog',
  'mountViewer',
  'verifyFile',
  'Client.record',
  'Client.add',
  'Client.addBulk',
  'Client.membership',
  'Client.search',
  'Client.quickSearch',
  'Client.findByLabel',
  'Client.list',
  'Client.event',
  'Client.previewErasure',
  'Client.createViewerToken',
  'Search.count',
  'Search.follow',
  'Administration.createApiKey',
])('%s has an example', (name) => {
  expect(functions.find((one) => one.name === name)?.comment).toContain('@example');
});

it('follows exports, result types and base types, and nothing else', () => {
  const files: Record<string, string> = {
    'index.ts': "export { open as connect } from './open.ts';",
    'open.ts': `
      import { type Base as Parent } from './base.ts';
      interface Handle extends Parent {
        // A line comment.
        read(): void;
        size: number;
      }
      /** Opens. */
      export function open(): Promise<Handle> {}
      export function internal() {}`,
    'base.ts': 'export interface Base { close?: (() => void) | undefined }',
  };
  expect(publicFunctions(['index.ts'], (path) => files[path]!)).toEqual([
    { path: 'open.ts', name: 'open', comment: 'Opens.' },
    { path: 'base.ts', name: 'Base.close', comment: '' },
    { path: 'open.ts', name: 'Handle.read', comment: '' },
  ]);
});
