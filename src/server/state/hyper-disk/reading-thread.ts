// One of the threads that read leaves ahead: see read-ahead.ts.
import { serve } from '../../../core/base/workers.ts';
import { NEEDED_WORDS } from '../../../core/trees/hyper/prefetch-plan.ts';
import { readSampled, type ReadSample } from './leaf-io.ts';

let leaves = new Int32Array(1024);

serve(({ needed, stride, sample }: { needed: Int32Array; stride: number; sample: ReadSample }) => {
  for (let at = 0; at < needed.length; at += NEEDED_WORDS) {
    const length = needed[at + 2]! * stride;
    if (leaves.length < length) leaves = new Int32Array(2 * length);
    readSampled(sample, needed[at]!, needed[at + 1]! * stride, leaves.subarray(0, length));
  }
});
