// A chart of values over time.

import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import Plot from "uplot";

/** Colours that differ from each other, on light and on dark. */
const COLOURS = ["#6366f1", "#d97706", "#0d9488", "#db2777", "#65a30d", "#0284c7", "#9333ea"];
const [AXIS, GRID, HEIGHT] = ["#84899a", "#84899a30", 170];

interface Props {
  title: string;
  /** Seconds since 1970. */
  times: number[];
  lines: { name: string; values: (number | null)[] }[];
}

function options(names: string[], width: number): Plot.Options {
  const axis = { stroke: AXIS, grid: { stroke: GRID, width: 1 }, ticks: { show: false } };
  const compact = new Intl.NumberFormat("en-US", { notation: "compact" });
  const clock = (seconds: number): string => new Date(seconds * 1000).toLocaleTimeString("sv-SE");
  return {
    width,
    height: HEIGHT,
    legend: { live: false },
    cursor: { show: false },
    scales: {
      // uPlot's own bounds for a single time are years apart.
      x: {
        range: ({ data: [times = []] }) => {
          const last = times[times.length - 1] ?? Date.now() / 1000;
          return [Math.min(times[0] ?? last, last - 60), last];
        },
      },
      y: { range: (_, __, largest) => [0, Math.max(largest * 1.1, 4)] },
    },
    axes: [
      { ...axis, size: 28, space: 90, values: (_, ticks) => ticks.map(clock) },
      { ...axis, size: 48, values: (_, ticks) => ticks.map((tick) => compact.format(tick)) },
    ],
    series: [
      {},
      ...names.map((label, at) => {
        return { label, stroke: COLOURS[at % COLOURS.length], width: 2, points: { size: 4 } };
      }),
    ],
  };
}

export function Chart({ title, times, lines }: Props): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plotRef = useRef<Plot | undefined>(undefined);
  const names = JSON.stringify(lines.map((line) => line.name));
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const made = new Plot(options(JSON.parse(names) as string[], element.clientWidth), [], element);
    const resize = (): void => made.setSize({ width: element.clientWidth, height: HEIGHT });
    const observer = new ResizeObserver(resize);
    observer.observe(element);
    plotRef.current = made;
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [names]);
  useEffect(() => plotRef.current?.setData([times, ...lines.map((line) => line.values)]));
  return (
    <figure class="card">
      <figcaption>{title}</figcaption>
      <div ref={box} aria-hidden="true" />
    </figure>
  );
}
