// What `mountViewer` refuses to show. testutils/e2e/embedded-viewer.extended.test.ts has a browser.
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { mountViewer, type MountedViewer } from './mount.ts';

const LINK = 'https://log.example/#token=t';

const ownerDocument = {
  createElement: () => ({ style: {}, remove: () => undefined }),
  defaultView: new EventTarget(),
};

/** Resolves with the address of the frame, or rejects with the first error. */
function mount(link: unknown): Promise<string> {
  let viewer: MountedViewer | undefined;
  return new Promise<string>((resolve, onError) => {
    const append = ({ src }: { readonly src: string }) => resolve(src);
    viewer = mountViewer({ ownerDocument, append }, { link: () => link as string, onError });
  }).finally(() => viewer?.unmount());
}

it('shows a viewer link in a frame', async () => {
  expect(await mount(LINK)).toBe(LINK);
});

it.each([
  'javascript:alert(1)//#token=t',
  'data:text/html,a#token=t',
  'https://log.example/',
  { link: LINK },
])('shows no frame for the link %j', async (link) => {
  expect(await refusalOf(() => mount(link))).toBe(
    'bad-request: mountViewer: "link" did not return a viewer link',
  );
});

it.each([
  ['a missing element', null, () => LINK],
  ['a link that cannot be renewed', { ownerDocument }, LINK],
])('refuses %s', async (_, container, link) => {
  expect(await refusalOf(() => mountViewer(container as never, { link } as never).unmount())).toBe(
    'bad-request: mountViewer: expected an element, and a function as "link"',
  );
});
