import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { PRESETS } from './presets.ts';
import { previewRules } from './preview.ts';

it('warns of a rule that matches nothing, unless it is the one for impersonation', async () => {
  const event = Buffer.from('{"action":"a","actor":{"id":"u"},"targets":[{"id":"d"}]}');
  const { warnings } = await previewRules(nativeHash, PRESETS.audit, [event]);
  expect(warnings).toEqual(['date=/occurredAt matches nothing']);
});
