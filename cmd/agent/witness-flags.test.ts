import { codeOf } from '../../testutils/fixtures/error-code.ts';
import { checkWitnessFlags } from './witness-flags.ts';

it('requires a state directory and a valid address for a witness', () => {
  expect(codeOf(() => checkWitnessFlags({}))).toBe('accepted');
  expect(codeOf(() => checkWitnessFlags({ 'witness-addr': ':8101', 'state-dir': './state' }))).toBe(
    'accepted',
  );
  expect(codeOf(() => checkWitnessFlags({ 'witness-addr': ':8101' }))).toBe('option-malformed');
  expect(codeOf(() => checkWitnessFlags({ 'witness-addr': 'here', 'state-dir': './state' }))).toBe(
    'option-malformed',
  );
});
