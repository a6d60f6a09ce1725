/** Bounds on who may call, and on how they prove who they are; part of LIMITS. */
export const ACCESS_LIMITS = {
  /** Keys of a cluster that a node takes at once: one, and another while it is changed. */
  clusterKeys: 2,
  /** How often a node renews its certificates. */
  certificateRenewalMs: 24 * 60 * 60 * 1000,
  /** API keys of a cluster, and as many users; permissions of each, and streams or namespaces of one of these. */
  accounts: 1000,
  permissions: 16,
  permissionTerms: 16,
  accountNameLength: 50,
  /** How long the secret of an API key or a webhook stays good beside its successor: by default, and at most. */
  secretOverlapMs: 24 * 60 * 60 * 1000,
  secretOverlapMsMax: 30 * 24 * 60 * 60 * 1000,
  /** So many earlier secrets of an API key may be good. */
  previousSecrets: 4,
  /** Characters of a password, at least and at most. */
  passwordLengthMin: 8,
  passwordLength: 256,
  /** So many log-ins from one address may fail in each minute; so many addresses are remembered. */
  failedLogIns: 10,
  logInAddresses: 10_000,
  /** A token travels in a header, beside others. */
  tokenLength: 4096,
  /** How long a call may outlast its token where the node's clock was put forward. */
  expiryCheckMs: 60_000,
  /** What --max-token-age may be set to. */
  tokenMsMin: 1_000,
  tokenMsMax: 365 * 24 * 60 * 60 * 1000,
  /** Calls under way of one API key or user, with its tokens: three quarters of all that there may be. */
  callsPerPrincipal: 3072,
  /** Log-ins under way, over gRPC and as many over HTTP: anybody can begin one, and never end it. */
  callsOfNobody: 48,
  callsOfNobodyPerAddress: 32,
  /** How long one of them may take; most of it is waiting for others. */
  logInMs: 30_000,
  /** Servers that --cors-origin may name. */
  corsOrigins: 64,
  /** Rate limits of a node, and of an API key or a user. */
  rateLimits: 32,
  /** Of callers that were there last a node knows how much they have left. */
  rateBuckets: 10_000,
  /** Who has used up a rate limit is told to wait for so long at least, and then has some of it at once. */
  rateLimitWaitMsMin: 250,
  /** Kinds of refused calls of which a node knows that its log has told them. */
  rememberedRefusals: 1024,
} as const;
