// Erased rows in an embedded viewer, on a desktop and on a phone.
import { ASSISTANT, USERS } from '../../cmd/demo/directory.ts';
import { withPageAt } from './browser.ts';
import { describeInBrowser, findA11yViolations } from './pages.ts';
import { startHostedTrail, type HostedTrail } from './trail-host.ts';

describeInBrowser((browserPath) => {
  let trail: HostedTrail;
  beforeAll(async () => {
    trail = await startHostedTrail({ length: 20 });
    const buyer = { id: 'buyer_1' };
    const deletion = { action: 'buyer.deleted', targets: [buyer], outcome: 'denied' };
    await trail.client.record({ action: 'order.placed', actor: buyer });
    await trail.client.record({ ...deletion, actor: ASSISTANT, onBehalfOf: USERS.alice });
    await trail.client.record({ ...deletion, actor: USERS.dana });
    await (await trail.client.previewErasure(buyer.id)).run({ reason: 'request 17' });
    await trail.client.record({ action: 'user.logout', actor: buyer });
  });
  afterAll(() => trail.stop());

  it.each([1280, 390])('name the listed actors until Refresh drops them, at %i px', (width) =>
    withPageAt(browserPath, 'about:blank', async (page) => {
      await page.setViewportSize({ width, height: 800 });
      const staff = JSON.stringify([USERS.dana.id, USERS.alice.id, ASSISTANT.id]);
      const frame = await trail.mount(
        page,
        `actors: () => (globalThis.staff ??= ${staff}), actions: { 'buyer.deleted': 'deleted a buyer' }`,
      );
      const rows = frame.locator('[data-payload=erased]');
      await rows.getByText('Dana Weiss').waitFor();
      await rows.nth(1).getByText('Alice Ng').waitFor();
      for (const row of await rows.all())
        for (const text of ['Outcome unknown', 'Erased'])
          await row.getByText(text, { exact: true }).waitFor();
      expect(await rows.allInnerTexts()).toEqual([
        expect.stringMatching(/Dana Weiss[^]*deleted a buyer/),
        expect.stringMatching(/AI assistant[^]*on behalf of[^]*Alice Ng[^]*deleted a buyer/),
        expect.not.stringContaining('buyer'),
      ]);
      expect(await findA11yViolations(page, undefined, frame)).toEqual([]);

      await page.evaluate('staff.shift()');
      await frame.getByRole('button', { name: 'Refresh' }).click();
      await rows.getByText('Dana Weiss').waitFor({ state: 'detached' });
      await rows.getByText('Alice Ng').waitFor();
      expect(await rows.first().innerText()).not.toContain('Dana');
    }),
  );
});
