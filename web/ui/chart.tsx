import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import Plot from 'uplot';
import { formatTime, NO_VALUE } from './format.ts';

const HISTORY_MS = 5 * 60_000;
const WINDOW_MIN_S = 30;
const HEIGHT = 220;

/** These colors have enough contrast in both themes. */
const COLORS = ['#3b82f6', '#14b8a6'];
/** For a chart whose second series counts failures. */
export const FAILURE_COLORS = ['#3b82f6', '#ef4444'];
const GRID_COLOR = '#8090a826';

interface Timed {
  readonly atMs: number;
}

/** Appends a point and drops those that are too old to show. */
export function withPoint<Point extends Timed>(history: readonly Point[] | undefined, point: Point): Point[] {
  return [...(history ?? []).filter(({ atMs }) => atMs < point.atMs && atMs > point.atMs - HISTORY_MS), point];
}

interface ChartProps<Point> {
  readonly label: string;
  readonly points: readonly Point[];
  /** A function for each series, by name, that returns its value at a point. */
  readonly series: Readonly<Record<string, (point: Point) => number | null>>;
  readonly format: (value: number) => string;
  readonly colors?: readonly string[];
}

export function Chart<Point extends Timed>(props: ChartProps<Point>): VNode {
  const { label, points, series, format, colors = COLORS } = props;
  const container = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<Plot>();
  const [hovered, setHovered] = useState<number>();
  const count = Object.keys(series).length;
  useEffect(() => {
    const element = container.current;
    if (element === null) return;
    const created = new Plot(optionsOf(element, colors.slice(0, count), format, setHovered), undefined, element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [colors, count, format]);
  useEffect(() => {
    plot?.setData([points.map(({ atMs }) => atMs / 1000), ...Object.values(series).map((read) => points.map(read))]);
  }, [plot, points, series]);
  const shown = points.at(hovered ?? -1);
  return (
    <figure class="chart">
      <figcaption>
        {Object.entries(series).map(([name, read], index) => {
          const value = shown ? read(shown) : null;
          return (
            <span key={name}>
              <i style={{ background: colors[index] }} />
              {name} <b>{value === null ? NO_VALUE : format(value)}</b>
            </span>
          );
        })}
        {hovered !== undefined && shown && <span>at {formatTime(shown.atMs)}</span>}
      </figcaption>
      <div ref={container} role="img" aria-label={label} />
    </figure>
  );
}

function optionsOf(
  element: HTMLElement,
  colors: readonly string[],
  format: (value: number) => string,
  onHover: (index: number | undefined) => void,
): Plot.Options {
  const axis: Plot.Axis = {
    stroke: () => getComputedStyle(element).color,
    font: '11px Geist, sans-serif',
    ticks: { show: false },
  };
  const timeRange = ({ data: [times] }: Plot): Plot.Range.MinMax => {
    const end = times?.[times.length - 1] ?? Date.now() / 1000;
    return [Math.min(times?.[0] ?? end, end - WINDOW_MIN_S), end];
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] },
    scales: { x: { range: timeRange }, y: { range: (_plot, _min, max) => [0, Math.max(4, (max ?? 0) * 1.15)] } },
    axes: [
      { ...axis, size: 30, gap: 10, space: 80, grid: { show: false }, values: '{HH}:{mm}:{ss}' },
      { ...axis, size: 56, grid: { stroke: GRID_COLOR, width: 1 }, values: (_, ticks) => ticks.map(format) },
    ],
    series: [{}, ...colors.map(lineOf)],
  };
}

function lineOf(color: string): Plot.Series {
  const fill = ({ ctx }: Plot): CanvasGradient => {
    const gradient = ctx.createLinearGradient(0, 0, 0, ctx.canvas.height);
    gradient.addColorStop(0, `${color}40`);
    gradient.addColorStop(0.9, `${color}00`);
    return gradient;
  };
  // A value between two gaps has no line, so it gets a dot.
  const isolated = ({ data }: Plot, series: number): number[] =>
    [...(data[series] ?? [])].flatMap((value, at, all) =>
      value !== null && (all[at - 1] ?? all[at + 1] ?? null) === null ? at : [],
    );
  return {
    stroke: color,
    width: 2,
    fill,
    paths: Plot.paths.spline?.(),
    points: { show: false, fill: color, filter: isolated },
  };
}
