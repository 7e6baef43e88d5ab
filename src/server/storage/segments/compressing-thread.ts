// The thread that compresses the payloads of a flush.
import { serve } from '../../../core/base/workers.ts';
import { storedBlock } from './payload-block.ts';
import { type PlainBlock } from './types.ts';
import { nodeCodec } from '../sealed/codec-node.ts';

serve((blocks: readonly PlainBlock[]) => blocks.map((block) => storedBlock(nodeCodec, block)));
