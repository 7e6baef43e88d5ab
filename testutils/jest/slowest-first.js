// Decides the order of the test files. Tests that start processes or clusters come first, because
// they wait for a long time, and short tests can run meanwhile. Jest knows how long its tests take
// only from its second run on. Before that it goes by file size, and these files are small.
import Sequencer from '@jest/test-sequencer';

const SLOW =
  /(?:process|cluster|start|lab|sim|model|adversarial|console|sdks|tour|tutorials|rollback|recovery|upgrade|container|explorer)(?:\.\w+)?\.test\.ts$/;

export default class SlowestFirst extends Sequencer {
  sort(tests) {
    const sorted = super.sort(tests);
    const isSlow = ({ path }) => SLOW.test(path);
    return [...sorted.filter(isSlow), ...sorted.filter((test) => !isSlow(test))];
  }
}
