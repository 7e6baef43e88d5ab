// The options and results of `client.previewErasure`.
import { type WideScope } from '../../core/verify/live/read-scope.ts';
import { type ErasureControl, type ErasureProgress } from './control.ts';
import { type Findings } from './finder.ts';
import { type QueryResult } from './run.ts';
import { type TenantMentions } from './tenant-mentions.ts';

export type { ErasureControl, ErasureProgress, TenantMentions };

export interface ErasurePreviewOptions extends WideScope, ErasureControl {
  /**
   * Lets the node select, so that nothing scans the log. Each match is verified before it is
   * erased, but the node can omit one, so the verdict is at best `partial`.
   */
  readonly quick?: boolean | undefined;
  /**
   * Reads every version of the log, so that the result does not rely on the log's index. Without
   * it, the erasure of one tenant follows that tenant's chains where a search would. An API key
   * that is bound to a tenant can only follow chains.
   */
  readonly scan?: boolean | undefined;
}

export interface ErasureOptions extends ErasureControl {
  /**
   * Why the events are erased. It is logged permanently, so give a case number and no personal
   * data.
   */
  readonly reason: string;
  /**
   * How long to wait for the archive, if the log has one. At most 600. Default: as long as its
   * purge advances.
   */
  readonly waitSeconds?: number | undefined;
}

/** What an erasure would remove. Everything except `run` is plain data. */
export interface ErasurePreview extends Findings {
  /** The permanent events that name the tenant. Only for the query `*`. */
  readonly tenantMentions: TenantMentions | undefined;
  /**
   * Permanently erases the previewed events and no later ones, then checks what remains. It works
   * once: to erase the rest, take another preview. It throws unless the verdict is `verified` or
   * `partial`. With `allowIncomplete` it returns any verdict, even a failed one.
   */
  readonly run: (options: ErasureOptions) => Promise<ErasureResult>;
}

export interface ErasureResult extends QueryResult {
  /** The permanent events that name the tenant, read after the erasure. Only for the query `*`. */
  readonly tenantMentions: TenantMentions | undefined;
  /** True if the erasures are proven to be logged, and no payload matches any more. */
  readonly verified: boolean;
  /**
   * Streams a file for `verifyFile` that proves all erasures with this reason. After a quick
   * erasure, it covers and names only the tenants in which the node found matches.
   */
  readonly save: () => AsyncGenerator<string, void>;
}
