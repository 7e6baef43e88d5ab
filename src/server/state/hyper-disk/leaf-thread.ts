// The thread that writes leaf files.
import { serve } from '../../../core/base/workers.ts';
import { writeParts } from './leaf-io.ts';

serve(writeParts);
