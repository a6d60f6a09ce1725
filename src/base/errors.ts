/** Nothing says that the same call may succeed later. */
const REFUSED = { exit: 1, retryable: false } as const;
/** Certainly not done, and the same call may succeed later. */
const UNAVAILABLE = { grpc: 'UNAVAILABLE', http: 503, exit: 1, retryable: true } as const;
/** A bound is reached, for now. */
const EXHAUSTED = { grpc: 'RESOURCE_EXHAUSTED', exit: 1, retryable: true } as const;
/** What became of the call can't be told. */
const UNKNOWN = { http: 504, exit: 4, retryable: false, uncertain: true } as const;
/** Something is not as the call needs it to be. */
const FAILED_PRECONDITION = { ...REFUSED, grpc: 'FAILED_PRECONDITION', http: 409 } as const;

/**
 * Every error from a node or the client has one of these codes. They are a contract (docs/reference/errors.md lists
 * them; a test holds it to this table).
 */
export const ERRORS = {
  INVALID_ARGUMENT: {
    grpc: 'INVALID_ARGUMENT',
    http: 400,
    ...REFUSED,
    meaning: 'A field is malformed; the message names it and says why.',
  },
  UNAUTHENTICATED: {
    grpc: 'UNAUTHENTICATED',
    http: 401,
    ...REFUSED,
    meaning: 'The caller does not say who it is, or does not prove it; nothing was looked at, and nothing was done.',
  },
  PERMISSION_DENIED: {
    grpc: 'PERMISSION_DENIED',
    http: 403,
    ...REFUSED,
    meaning: 'The caller may not do this; nothing was looked at, and nothing was done.',
  },
  NOT_FOUND: { grpc: 'NOT_FOUND', http: 404, ...REFUSED, meaning: 'No such stream or event.' },
  ALREADY_EXISTS: {
    grpc: 'ALREADY_EXISTS',
    http: 409,
    ...REFUSED,
    meaning: 'There is one of that name, and it is another than the call wants.',
  },
  POSITION_MISMATCH: {
    ...FAILED_PRECONDITION,
    meaning:
      'The position is not one of this stream: its actor does not match its counter, it lies past the end, or it ' +
      'is of another incarnation.',
  },
  POSITION_REMOVED: {
    grpc: 'OUT_OF_RANGE',
    http: 416,
    ...REFUSED,
    meaning: "The position lies below the log's begin; the message has the first id there is.",
  },
  MESSAGE_TOO_LARGE: {
    grpc: 'RESOURCE_EXHAUSTED',
    http: 413,
    ...REFUSED,
    meaning: 'An event, a batch or a message is larger than the limit that the message names.',
  },
  TOO_MANY_REQUESTS: {
    ...EXHAUSTED,
    http: 429,
    meaning: 'A rate limit, or a bound on what may wait or be open, is reached; nothing was proposed.',
  },
  LIMIT_REACHED: {
    ...REFUSED,
    grpc: 'RESOURCE_EXHAUSTED',
    http: 409,
    meaning: 'There are as many of these as there may be, such as channels of a stream; one has to go first.',
  },
  DISK_NEARLY_FULL: {
    ...EXHAUSTED,
    http: 507,
    meaning:
      'The disk of the leader, or of a majority, is nearly full: no new events are taken until there is space ' +
      'again. Certainly not proposed. Also of a read, or a start, for which a full disk has no space.',
  },
  NO_LEADER: { ...UNAVAILABLE, meaning: 'No leader is known, or it has no majority. Certainly not proposed.' },
  NOT_LEADER: {
    ...UNAVAILABLE,
    meaning: 'A call was passed on to a node that no longer leads. Certainly not proposed.',
  },
  MEMBERSHIP_CHANGING: {
    ...UNAVAILABLE,
    meaning: 'Another change of the members, or of the leader, is under way; nothing was changed.',
  },
  QUORUM_AT_RISK: {
    ...FAILED_PRECONDITION,
    meaning:
      'The change of the members was refused: too few of the members that would be left can be reached to go on.',
  },
  PRODUCER_EXPIRED: {
    ...FAILED_PRECONDITION,
    meaning:
      'The stream does not remember the producer, or not that early a batch of it: nothing was appended now, and ' +
      'whether it was before is not known.',
  },
  PRODUCER_FENCED: {
    ...FAILED_PRECONDITION,
    meaning: 'Another has opened the producer under its name since; nothing was appended now.',
  },
  SEQUENCE_GAP: {
    ...FAILED_PRECONDITION,
    meaning: "The producer's batch before this one is not in the stream, and so neither is this one.",
  },
  SEQUENCE_REUSED: {
    grpc: 'ALREADY_EXISTS',
    http: 409,
    ...REFUSED,
    meaning: 'The producer has other events in the stream under this sequence; these were not appended.',
  },
  CONDITION_FAILED: {
    grpc: 'ABORTED',
    http: 412,
    ...REFUSED,
    exit: 5,
    meaning: 'An event in the stream breaks a condition of the append; the message names it. Nothing was appended.',
  },
  SCHEMA_VIOLATION: {
    ...REFUSED,
    grpc: 'FAILED_PRECONDITION',
    http: 422,
    meaning:
      'The data of an event is not what a schema of the stream asks for; the message names the event, the schema ' +
      'and the place. Nothing was appended.',
  },
  DELIVERY_EXPIRED: {
    ...FAILED_PRECONDITION,
    meaning:
      'The event is not with this member of the group any more: it was given to another, or the group was set back. ' +
      'Nothing was appended.',
  },
  UNEXPECTED_EVENT: {
    ...FAILED_PRECONDITION,
    meaning:
      'Client side: an event is not what the program has defined, or its data not what its content type says. ' +
      'The message names the event.',
  },
  SHUTTING_DOWN: { ...UNAVAILABLE, meaning: 'The node is stopping. Certainly not proposed.' },
  NOT_READY: {
    ...UNAVAILABLE,
    meaning: 'The cluster is still forming, or the node still catching up. Certainly not proposed.',
  },
  UNREACHABLE: { ...UNAVAILABLE, exit: 3, meaning: 'Client side: no node could be reached; nothing was sent.' },
  OUTCOME_UNKNOWN: {
    ...UNKNOWN,
    grpc: 'UNKNOWN',
    meaning:
      'The batch was proposed, or sent, and what became of it is not known: it may have been appended, or may ' +
      'still be.',
  },
  DEADLINE_EXCEEDED: {
    ...UNKNOWN,
    grpc: 'DEADLINE_EXCEEDED',
    meaning: 'The deadline passed; a batch that was under way has an unknown outcome.',
  },
  DATA_LOSS: {
    grpc: 'DATA_LOSS',
    http: 500,
    ...REFUSED,
    uncertain: true,
    meaning: "A stored record is damaged; this node's copy is not served.",
  },
  FOREIGN_NODE: {
    ...FAILED_PRECONDITION,
    meaning: 'Another cluster, a removed or replaced member, or another format: no state was changed.',
  },
  REMOVED: {
    ...FAILED_PRECONDITION,
    meaning: 'Between nodes: the caller was removed from the cluster, as a majority confirms. No state was changed.',
  },
  ROLLED_BACK: {
    ...FAILED_PRECONDITION,
    meaning: 'A member came back with older data than it was seen with: it begins anew. No state was changed.',
  },
  UPGRADE_NEEDED: {
    ...FAILED_PRECONDITION,
    meaning:
      'A node runs a version of Flotilla that is too old for this; the message says which. No state was changed.',
  },
  CANCELLED: { grpc: 'CANCELLED', http: 499, ...REFUSED, uncertain: true, meaning: 'The caller went away.' },
  INTERNAL: {
    grpc: 'INTERNAL',
    http: 500,
    ...REFUSED,
    uncertain: true,
    meaning: "A defect of Flotilla's own; the node's log has the details.",
  },
} as const satisfies Record<string, ErrorRow>;

interface ErrorRow {
  /** Name of the gRPC status. */
  readonly grpc: string;
  readonly http: number;
  /** Exit code of the command line. */
  readonly exit: number;
  /** Whether the same call may succeed later and can't have had an effect now. */
  readonly retryable: boolean;
  /** Whether the call had an effect is open: a read is made again elsewhere, a batch may be there twice. */
  readonly uncertain?: true;
  readonly meaning: string;
}

export type ErrorCode = keyof typeof ERRORS;

export function isErrorCode(value: string): value is ErrorCode {
  return Object.hasOwn(ERRORS, value);
}

/** The one error class: what failed, by code, in words that say what to do. */
export class FlotillaError extends Error {
  override readonly name = 'FlotillaError';
  readonly code: ErrorCode;
  /** HOST:PORT of the leader, where the failing side knew it. */
  readonly leader: string | undefined;
  /** Before that the same call is refused again, where the failing side knew it. */
  readonly retryAfterMs: number | undefined;

  constructor(
    code: ErrorCode,
    message: string,
    options: { cause?: unknown; leader?: string | undefined; retryAfterMs?: number | undefined } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.leader = options.leader;
    this.retryAfterMs = options.retryAfterMs;
  }

  /** Those of `flotilla` are also instances of the class that `flotilla/client` has: each entry holds a copy. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    const isCopy = value instanceof Error && value.name === 'FlotillaError';
    // biome-ignore lint/complexity/noThisInStatic: subclasses inherit this, and have instances of their own.
    return Function.prototype[Symbol.hasInstance].call(this, value) || (isCopy && this === FlotillaError);
  }

  /** Whether the same call may succeed later and certainly had no effect now. */
  get retryable(): boolean {
    return ERRORS[this.code].retryable;
  }

  /** Whether it leaves open that the call had its effect; one without effects may be made again. */
  get uncertain(): boolean {
    const row: ErrorRow = ERRORS[this.code];
    return row.uncertain === true;
  }
}

/** The refusal of what a caller wrote: `message` begins with the field. */
export function invalidArgument(message: string, options?: { readonly cause?: unknown }): FlotillaError {
  return new FlotillaError('INVALID_ARGUMENT', message, options);
}

/** Whatever was thrown, as one of our errors; what is none of them is a defect. */
export function toFlotillaError(error: unknown): FlotillaError {
  return error instanceof FlotillaError ? error : new FlotillaError('INTERNAL', messageOf(error), { cause: error });
}

/** The message of whatever was thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
