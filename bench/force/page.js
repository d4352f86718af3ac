// The charts and tables of `cinnabar bench force --html`. It continues harness/page.html.in.
const PERCENTILES = {p50: "p50", p90: "p90", p99: "p99", p999: "p99.9", p9999: "p99.99"};

// Returns whether a row is in the headline cell, apart from the axis named by `except`.
function nearHeadline(row, except) {
  const same = key => key === except || row[key] === data.headline[key];
  const sameSize = row.from_trace ? data.headline.from_trace : same("record_bytes");
  return row.verified && (except === "record_bytes" || sameSize) &&
         ["threads", "records_per_force", "segments"].every(same);
}

const rowsOf = (engine, axis) =>
  data.results.filter(row => row.engine === engine.name && nearHeadline(row, axis));

// Returns a line for each engine. Beside real lines, a single point would only be clutter.
function linesAlong(engines, axis, valueOf) {
  const lines = engines.map(engine => ({
    label: engine.name,
    points: rowsOf(engine, axis).map(row => ({x: row[axis], y: valueOf(row)}))
      .filter(point => point.y > 0).sort((a, b) => a.x - b.x)}));
  if (lines.every(line => line.points.length < 2)) return lines;
  return lines.map(line => (line.points.length < 2 ? {...line, points: []} : line));
}

// Times on one medium are often close together, so a further chart has their ratios to a baseline.
function section(heading, all, baseline) {
  if (!all.some(engine => data.results.some(row => row.engine === engine.name))) return;
  const charts = addCharts(heading);
  const ours = engine => engine.name.startsWith("cinnabar");
  const engines = [...all.filter(ours), ...all.filter(engine => !ours(engine))];
  const cell = data.headline;
  const threads = plural(cell.threads, "thread");
  const bytes = size(cell.record_bytes);
  const forces = `${plural(cell.records_per_force, "record")} a force, ${cell.segments} segments`;
  const sizes = {note: `${threads}, ${forces}`, x: {name: "record size", format: size}};
  lineChart(charts, linesAlong(engines, "record_bytes", row => row.record_ns_mean), {
    ...sizes, title: "Cost against size", y: {name: "time per record", format: time}});
  const ratioOf = row => row[`ratio_to_${baseline}`]?.median;
  lineChart(charts, linesAlong(engines, "record_bytes", ratioOf), {
    ...sizes, title: `Cost against ${baseline}`,
    y: {name: "ratio of times; lower is faster", format: ratio => `${count(ratio)} \u00d7`}});
  lineChart(charts, linesAlong(engines, "threads", row => row.records_per_s), {
    title: "Throughput against threads", note: `${bytes}, ${forces}`,
    x: {name: "threads", format: String}, y: {name: "records per second", format: count}});
  percentileChart(charts, engines.map(engine => ({label: engine.name, row: rowsOf(engine)[0]})),
                  PERCENTILES, `${bytes}, ${threads}; as far as the samples reach`);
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
const where = place => `${place.file_system} at ${place.real_directory}`;
section(`${kind} on ${where(medium)}`, data.engines.filter(engine => !engine.on_disk), "floor");
if (disk) {
  section(`Files on ${where(disk)}`, data.engines.filter(engine => engine.on_disk), "fdatasync");
}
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
