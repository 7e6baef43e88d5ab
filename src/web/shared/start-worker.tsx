// Starts a worker under the Trusted Types rule of the Content Security Policy.

interface TrustedTypes {
  readonly createPolicy: <Rules>(name: string, rules: Rules) => Rules;
}

/** A page can use each policy name once. */
export function createWorker(policyName: string, url: string): Worker {
  const { trustedTypes } = globalThis as { readonly trustedTypes?: TrustedTypes };
  const rules = { createScriptURL: (_: string) => url };
  const policy = trustedTypes?.createPolicy(policyName, rules) ?? rules;
  return new Worker(policy.createScriptURL(''), { type: 'module' });
}
