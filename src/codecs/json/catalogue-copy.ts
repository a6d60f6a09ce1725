/** The cluster metadata that a backup needs besides the streams' logs. */
export interface CatalogueCopy {
  readonly clusterId: string;
  /** The index in the log of group 0. Of two copies, the newer one has the higher index. */
  readonly index: number;
  /** True if a majority confirmed that the copy is current. */
  readonly confirmed: boolean;
  readonly streams: readonly CopiedStream[];
  /** In their stored form, including password and secret hashes. */
  readonly accounts: { readonly apiKeys: readonly object[]; readonly users: readonly object[] };
}

export interface CopiedStream {
  readonly name: string;
  readonly incarnation: string;
  /** The nodes that have a replica. */
  readonly actorIds: readonly number[];
  /** The configured number of replicas. Absent if every member has one. */
  readonly wantedReplicas?: number | undefined;
  /** The settings given at creation. They apply only if the stream's log has none yet. */
  readonly initialSettings?: object | undefined;
}
