import type { ChannelOptions } from '@grpc/grpc-js';
import { LIMITS } from '../base/index.ts';

/** The maximum message size. Any batch that a node accepts must also fit in its append message to a peer. */
export const MESSAGE_BYTES_MAX = LIMITS.eventDataBytesMax + LIMITS.messageOverheadBytes;

/** A connection is closed if a ping gets no response within the timeout. */
export interface KeepaliveOptions {
  readonly keepaliveTimeMs?: number | undefined;
  readonly keepaliveTimeoutMs?: number | undefined;
}

export interface ChannelLimits extends KeepaliveOptions {
  /** The flow-control window for responses, over the whole connection. */
  readonly windowBytes?: number | undefined;
  /** Whether to send keepalive pings while there is no call. Default: true. */
  readonly pingsWhenIdle?: boolean | undefined;
}

/** Sets explicit limits, because grpc-js servers have none by default. */
export const SERVER_OPTIONS: ChannelOptions = {
  // The server sends its own pings; see keepalive.ts.
  ...bothSides({ keepaliveTimeMs: -1 }),
  'grpc.max_concurrent_streams': LIMITS.concurrentStreamsPerConnection,
  'grpc.max_connection_idle_ms': LIMITS.connectionIdleMs,
  // Node.js takes this in megabytes.
  'grpc-node.max_session_memory': LIMITS.sessionMemoryBytes / 1024 / 1024,
};

/** Options for a dedicated connection that reconnects within half a second and never retries a call. */
export function clientOptions(options: ChannelLimits): ChannelOptions {
  return {
    ...bothSides(options),
    'grpc.use_local_subchannel_pool': 1,
    'grpc.initial_reconnect_backoff_ms': LIMITS.reconnectBackoffMs,
    'grpc.min_reconnect_backoff_ms': LIMITS.reconnectBackoffMs,
    'grpc.max_reconnect_backoff_ms': LIMITS.reconnectBackoffMsMax,
    'grpc.keepalive_permit_without_calls': options.pingsWhenIdle === false ? 0 : 1,
    'grpc-node.flow_control_window': options.windowBytes ?? LIMITS.readWindowBytes,
    'grpc.enable_retries': 0,
    // grpc-js reports a message as written once it is in this buffer, which would defeat backpressure.
    'grpc.per_rpc_retry_buffer_size': 0,
    'grpc.enable_http_proxy': 0,
  };
}

function bothSides({ keepaliveTimeMs, keepaliveTimeoutMs }: KeepaliveOptions): ChannelOptions {
  return {
    'grpc.max_receive_message_length': MESSAGE_BYTES_MAX,
    'grpc.max_send_message_length': MESSAGE_BYTES_MAX,
    'grpc.keepalive_time_ms': keepaliveTimeMs ?? LIMITS.keepaliveTimeMs,
    'grpc.keepalive_timeout_ms': keepaliveTimeoutMs ?? LIMITS.keepaliveTimeoutMs,
    'grpc.enable_channelz': 0,
  };
}
