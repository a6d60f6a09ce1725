import { join } from 'node:path';

/** An empty file that exists if the node has run with a cluster key, or its backup may have had accounts. */
export function securedMarkerPath(nodePath: string): string {
  return join(nodePath, 'secured');
}
