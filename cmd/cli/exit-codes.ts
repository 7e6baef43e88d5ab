// Exit codes of qed.

/** A server or a tool failed. */
export const EXIT_FAILED = 1;
/** Verification failed. */
export const EXIT_REJECTED = 1;
/** The operation or verification could not be completed. */
export const EXIT_INCOMPLETE = 2;
/** Invalid command line, environment variable or configuration file. */
export const EXIT_USAGE = 64;
/** The reader left before there was a verdict. Shells report the same code for SIGPIPE. */
export const EXIT_CLOSED_PIPE = 141;
