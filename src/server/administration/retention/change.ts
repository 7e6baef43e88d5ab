// A requested change of a retention policy.

/** Omitted settings keep the values of the tenant's effective policy. */
export interface RetentionChange {
  readonly lifetimeMs?: number | undefined;
  readonly minimumAgeMs?: number | undefined;
  readonly hold?: boolean | undefined;
  /** Lets `lifetimeMs` shorten an extension. */
  readonly confirmDeletion?: boolean | undefined;
  readonly tenant?: string | undefined;
  readonly salt?: Uint8Array;
  /** True if the scope `application` requests the change, which plan-change.ts restricts. */
  readonly isPlanChange?: boolean;
}
