'use strict';
// Number formatting; mirrors analysis/text.py.
const UNITS = { seconds: 's', bytes: 'B', bytes_per_second: 'b/s', bus_bandwidth: 'B/s',
  flops_per_second: 'flop/s' };
const PREFIXES = [[1e15, 'P'], [1e12, 'T'], [1e9, 'G'], [1e6, 'M'], [1e3, 'k'], [1, ''],
  [1e-3, 'm'], [1e-6, 'µ'], [1e-9, 'n']];
const LONG_DURATIONS = [[360000, 86400, 'days'], [7200, 3600, 'h'], [600, 60, 'min']];
function written(value, kind) {
  if (value === null) return 'not finite'; // JSON has no NaN or infinity
  if (kind === 'share') return value.toFixed(3);
  const unit = UNITS[kind];
  if (!unit) {
    const [rounded, size] = [Number(value.toPrecision(4)), Math.abs(value)];
    const isPlain = size === 0 || (size >= 1e-4 && size < 1e7); // as on the axes of figures
    return isPlain ? rounded.toLocaleString('en', { maximumSignificantDigits: 4 }) : rounded.toExponential();
  }
  if (kind === 'bytes_per_second') value *= 8;
  if (value === 0) return `0 ${unit}`;
  const long = kind === 'seconds' && LONG_DURATIONS.find(([least]) => Math.abs(value) >= least);
  if (long) return `${Number((value / long[1]).toPrecision(3))} ${long[2]}`;
  const [size, prefix] = PREFIXES.find(([least]) => Math.abs(value) >= least) || PREFIXES.at(-1);
  return `${Number((value / size).toPrecision(3))} ${prefix}${unit}`;
}
