// The charts and tables of `cinnabar bench force --html`. It continues harness/page.html.in.
const MARKERS = ["circle", "rect", "triangle", "rectRot"];
const PERCENTILES = {p50: "p50", p90: "p90", p99: "p99", p999: "p99.9", p9999: "p99.99"};

// Returns whether a row is in the headline cell, apart from the axis named by `except`.
function nearHeadline(row, except) {
  const same = key => key === except || row[key] === data.headline[key];
  const sameSize = row.from_trace ? data.headline.from_trace : same("record_bytes");
  return row.verified && (except === "record_bytes" || sameSize) &&
         ["threads", "records_per_force", "segments"].every(same);
}

// Draws a line for each engine. `points` maps an engine's rows to its points.
function chart(parent, engines, {title, note, axis, points, x, y}) {
  const datasets = engines.map((engine, i) => {
    const colour = COLOURS[(i + (engine.on_disk ? 1 : 0)) % COLOURS.length];
    const ours = engine.name.startsWith("cinnabar");
    const rows = data.results.filter(row => row.engine === engine.name && nearHeadline(row, axis));
    return {label: engine.name, data: points(rows), borderColor: colour, backgroundColor: colour,
            borderWidth: ours ? 2.5 : 1.5, borderDash: ours ? [] : [5, 3],
            pointStyle: MARKERS[i % MARKERS.length], pointRadius: 3.5};
  }).filter(dataset => dataset.data.length > 0);
  if (datasets.length === 0) return;
  const canvas = addChart(parent, title, note);
  const values = [...new Set(datasets.flatMap(dataset => dataset.data.map(point => point.x)))];
  values.sort((a, b) => a - b);
  // A value that is close to the previous tick gets no label of its own.
  const ticks = [];
  for (const value of values) {
    if (ticks.length === 0 || value >= 1.9 * ticks.at(-1).value) ticks.push({value});
  }
  const margin = values.length === 1 ? 2 : 1;
  new Chart(canvas, {type: "line", data: {datasets}, options: {
    scales: {
      x: {type: "logarithmic", min: values[0] / margin, max: values.at(-1) * margin,
          title: {display: true, text: x.name}, ticks: {callback: x.format},
          afterBuildTicks: scale => { scale.ticks = ticks; }},
      y: logarithmic(y.name, y.format)},
    plugins: {
      legend: {position: "bottom", labels: {usePointStyle: true, boxWidth: 8, boxHeight: 6}},
      tooltip: {callbacks: {title: items => x.format(items[0].parsed.x),
                            label: item => `${item.dataset.label}: ${y.format(item.parsed.y)}`}}},
  }});
  canvas.dataset.series = datasets.map(dataset => dataset.label).join(" ");
}

function section(heading, engines) {
  const measured = engine => data.results.some(row => row.engine === engine.name);
  if (!engines.some(measured)) return;
  add(main, "h2", heading);
  const charts = add(main, "div");
  charts.className = "charts";
  const cell = data.headline;
  const threads = plural(cell.threads, "thread");
  const bytes = size(cell.record_bytes);
  const forces = `${plural(cell.records_per_force, "record")} a force, ${cell.segments} segments`;
  const along = (x, y) => rows =>
    rows.map(row => ({x: row[x], y: row[y]})).sort((a, b) => a.x - b.x);
  chart(charts, engines, {
    title: "Cost against size", note: `${threads}, ${forces}`, axis: "record_bytes",
    points: along("record_bytes", "record_ns_mean"),
    x: {name: "record size", format: size}, y: {name: "time per record", format: time}});
  chart(charts, engines, {
    title: "Throughput against threads", note: `${bytes}, ${forces}`, axis: "threads",
    points: along("threads", "records_per_s"),
    x: {name: "threads", format: String}, y: {name: "records per second", format: count}});
  // The percentiles are equally spaced: the one at index i is drawn at x = 2^i.
  chart(charts, engines, {
    title: "Latency percentiles", note: `${bytes}, ${threads}; as far as the samples reach`,
    points: rows => rows.slice(0, 1).flatMap(row => Object.keys(PERCENTILES).map(
      (key, i) => ({x: 2 ** i, y: row[`force_ns_${key}`]}))).filter(point => point.y !== null),
    x: {name: "percentile", format: x => Object.values(PERCENTILES)[Math.round(Math.log2(x))]},
    y: {name: "time per force", format: time}});
}

function folded(summary) {
  const details = add(main, "details");
  add(details, "summary", summary);
  return details;
}

const {medium, disk} = data.environment;
const kind = medium.persistent_memory ? "Persistent memory"
           : medium.may_be_volatile ? "Memory that the kernel does not report as persistent,"
           : medium.emulated ? "Emulated persistent memory" : "Page cache";
section(`${kind} on ${medium.file_system}`, data.engines.filter(engine => !engine.on_disk));
if (disk) section(`Files on ${disk.file_system}`, data.engines.filter(engine => engine.on_disk));
table(folded("Engines"), data.engines,
      {"engine": e => e.name, "what it does": e => e.what}).className = "words";
table(folded("All results"), data.results, {
  "engine": row => row.engine,
  "size": row => size(row.record_bytes),
  "threads": row => row.threads,
  "records/force": row => row.records_per_force,
  "segments": row => row.segments,
  "record": row => time(row.record_ns_mean),
  "records/s": row => count(row.records_per_s),
  "force p50": row => time(row.force_ns_p50),
  "force p99": row => time(row.force_ns_p99),
  "records/sync": row => count(row.records_per_sync),
  "written/force": row => size(row.bytes_written_per_force),
  "verified": row => row.error ? "FAILED" : row.verified ? "yes" : "NO"});
