// The thread that scans the blocks of a search.
import { serve } from '../../src/core/base/workers.ts';
import { scanOnNode } from '../../src/client/search/scan/scan-node.ts';

serve(scanOnNode);
