// An application that embeds the viewer of a realistic trail, and knows the names in it.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { type Frame, type Page } from 'playwright-core';
import { NAMES } from '../../cmd/demo/directory.ts';
import { startTrail, type Trail, type TrailOptions } from '../fixtures/realistic-trail.ts';
import { builtConsole } from './pages.ts';

const HTML = `<!doctype html><html lang="en"><title>Application</title>
<meta name="viewport" content="width=device-width"><body style="margin:0"><main style="height:100vh"></main>`;

export interface HostedTrail extends Trail {
  /**
   * Mounts the viewer over the whole page, as `globalThis.viewer`, and returns its frame. `options`
   * is the source code of further options for `mountViewer`.
   */
  readonly mount: (page: Page, options?: string) => Promise<Frame>;
}

export async function startHostedTrail(trailOptions: TrailOptions): Promise<HostedTrail> {
  const pages = builtConsole();
  const host = createServer(({ url }, response) => {
    const isScript = url === '/viewer.js';
    response.setHeader('content-type', isScript ? 'text/javascript' : 'text/html; charset=utf-8');
    response.end(isScript ? pages.get('/viewer.js')!.bytes : HTML);
  });
  await once(host.listen(0, '127.0.0.1').unref(), 'listening');
  const hostUrl = `http://127.0.0.1:${(host.address() as AddressInfo).port}`;
  const trail = await startTrail(trailOptions, { console: pages, embedOrigins: [hostUrl] });
  return {
    ...trail,
    async mount(page, options = '') {
      const { link } = await trail.client.createViewerToken();
      await page.goto(hostUrl);
      await page.evaluate(`import('/viewer.js').then(({ mountViewer }) => {
        const known = ${JSON.stringify(NAMES)};
        globalThis.viewer = mountViewer(document.querySelector('main'), {
          link: () => ${JSON.stringify(link)},
          names: (ids) => Object.fromEntries(ids.map((id) => [id, known[id]])),
          people: (text) => Object.entries(known)
            .filter(([id, name]) => id.startsWith('user_') && name.toLowerCase().includes(text.toLowerCase()))
            .map(([id, name]) => ({ id, name })),
          ${options}
        });
      })`);
      return (await (await page.locator('iframe').elementHandle()).contentFrame())!;
    },
    stop() {
      host.closeAllConnections();
      host.close();
      return trail.stop();
    },
  };
}
