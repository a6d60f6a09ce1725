export { type LoadOptions, type LoadResult, type Operation, runLoad } from './load.js';
export { AGGREGATE_EVENTS, balanceOf, deposit, depositEvent, WORKLOADS, type Workload } from './workloads.js';
