// How an operator applies an edited setting. `docker compose restart` keeps the old ones.

/** Follows a remedy that has the operator edit a setting. */
export const APPLY_SETTINGS =
  'To apply an edited setting under Compose, run docker compose up --detach; elsewhere, restart the service.';
