import type { VNode } from 'preact';
import { type ClusterNode, healthOf } from './cluster.ts';

const RING_RADIUS = 82;

/** Draws the nodes in a circle. The arc around each node is its share of the stream leaders. */
export function Topology({ nodes }: { nodes: readonly ClusterNode[] }): VNode {
  const leaders = nodes.reduce((sum, { ledStreams }) => sum + ledStreams, 0);
  const radius = nodes.length === 1 ? 0 : RING_RADIUS;
  const scale = nodes.length === 1 ? 1.4 : Math.min(1, 5 / nodes.length);
  const placed = nodes.map((node, index) => {
    const angle = (2 * Math.PI * index) / nodes.length;
    return { node, x: radius * Math.sin(angle), y: -radius * Math.cos(angle) };
  });
  const links = placed.flatMap((from, index) => placed.slice(index + 1).map((to) => ({ from, to })));
  const height = Math.max(...placed.map(({ y }) => y)) + radius + 84 * scale;
  return (
    <figure class="topology">
      <svg
        viewBox={`-130 ${-radius - 42 * scale} 260 ${height}`}
        role="img"
        aria-label={nodes.map((node) => `Node ${node.actorId}: ${healthOf(node).label}`).join(', ')}
      >
        {links.map(({ from, to }) => (
          <line
            key={`${from.node.actorId}-${to.node.actorId}`}
            class={from.node.reachable && to.node.reachable ? undefined : 'broken'}
            x1={from.x}
            y1={from.y}
            x2={to.x}
            y2={to.y}
          />
        ))}
        {placed.map(({ node, x, y }) => (
          <g key={node.actorId} class={healthOf(node).tone} transform={`translate(${x} ${y}) scale(${scale})`}>
            <circle class="disc" r="33" />
            {node.ledStreams > 0 && (
              <circle
                class="share"
                r="33"
                pathLength={leaders}
                stroke-dasharray={`${node.ledStreams} ${leaders}`}
                transform="rotate(-90)"
              />
            )}
            <text class="caption" y="-8">
              NODE
            </text>
            <text y="14">{node.actorId}</text>
            <circle class="health" cx="-24" cy="-24" r="7.5" />
          </g>
        ))}
      </svg>
      <figcaption>
        <i />
        Share of stream leaders
      </figcaption>
    </figure>
  );
}
