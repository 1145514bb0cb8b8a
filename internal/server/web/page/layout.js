// Where nodes stand, and the lines between them: numbers and paths, nothing of the document.

/** @typedef {{x: number, y: number}} Point */
/** @typedef {{name: string, x: number, y: number, width: number, height: number}} Host */
/**
 * @typedef {object} Layout
 * @property {number} width
 * @property {number} height
 * @property {number} radius of a node
 * @property {boolean} circle
 * @property {Map<number, Point>} at by node
 * @property {Host[]} hosts the frames of a grid
 */

/** Above so many nodes a circle would be crowded. */
export const mostOnCircle = 24;

/**
 * Nodes stand on a circle by number, the first on top, and above 24 in a grid by host. Nothing moves them but the number of
 * nodes, so that a picture can be learned.
 * @param {{id: number, host?: string}[]} nodes by id
 * @param {boolean} [narrow] for a small screen, so that the words can still be read
 * @returns {Layout}
 */
export function place(nodes, narrow = false) {
  const width = narrow ? 400 : 640;
  return nodes.length > mostOnCircle ? grid(nodes, width) : circle(nodes, width);
}

/**
 * @param {{id: number}[]} nodes
 * @param {number} width
 * @returns {Layout}
 */
function circle(nodes, width) {
  const height = nodes.length > 12 ? 460 : 370;
  const at = new Map();
  nodes.forEach((node, i) => {
    const turn = (2 * Math.PI * i) / nodes.length - Math.PI / 2;
    const wide = nodes.length === 1 ? 0 : 1;
    at.set(node.id, {
      x: round(width / 2 + wide * Math.cos(turn) * (width / 2 - sides(width))),
      y: round(height / 2 + wide * Math.sin(turn) * (height / 2 - 58)),
    });
  });
  return { width, height, radius: nodes.length <= 12 ? 20 : width < 640 ? 11 : 15, circle: true, at, hosts: [] };
}

/**
 * The room for words beside the circle.
 * @param {number} width
 */
export function sides(width) {
  return width < 640 ? 62 : 140;
}

/**
 * @param {{id: number, host?: string}[]} nodes
 * @param {number} width
 * @returns {Layout}
 */
function grid(nodes, width) {
  const cell = 44;
  /** @type {Map<string, number[]>} */
  const byHost = new Map();
  for (const node of nodes) {
    const name = node.host ?? "";
    byHost.set(name, [...(byHost.get(name) ?? []), node.id]);
  }
  const at = new Map();
  const hosts = [];
  let x = 0;
  let y = 0;
  let tallest = 0;
  for (const [name, ids] of byHost) {
    const columns = Math.min(ids.length, byHost.size === 1 ? Math.floor(width / 46) : Math.min(6, Math.floor(width / 64)));
    const wide = columns * cell + 12;
    const high = Math.ceil(ids.length / columns) * cell + 26;
    if (x > 0 && x + wide > width) {
      x = 0;
      y += tallest + 10;
      tallest = 0;
    }
    hosts.push({ name, x, y, width: wide, height: high });
    ids.forEach((id, i) => {
      at.set(id, { x: x + 6 + cell * ((i % columns) + 0.5), y: y + 20 + cell * (Math.floor(i / columns) + 0.5) });
    });
    x += wide + 10;
    tallest = Math.max(tallest, high);
  }
  return { width, height: y + tallest, radius: 14, circle: false, at, hosts };
}

/**
 * The line between two nodes, from edge to edge. In a grid it bows, because other nodes may stand between them.
 * @param {Layout} layout
 * @param {number} a
 * @param {number} b
 * @returns {{from: Point, to: Point, bend: Point, label: Point} | null}
 */
export function line(layout, a, b) {
  const p = layout.at.get(a);
  const q = layout.at.get(b);
  if (!p || !q) {
    return null;
  }
  const long = Math.hypot(q.x - p.x, q.y - p.y) || 1;
  const along = { x: (q.x - p.x) / long, y: (q.y - p.y) / long };
  const gap = Math.min(layout.radius + 4, long / 3);
  const bow = layout.circle ? 0 : Math.min(30, long / 5);
  const from = { x: round(p.x + along.x * gap), y: round(p.y + along.y * gap) };
  const to = { x: round(q.x - along.x * gap), y: round(q.y - along.y * gap) };
  const bend = { x: round((p.x + q.x) / 2 - along.y * bow * 2), y: round((p.y + q.y) / 2 + along.x * bow * 2) };
  if (layout.circle && layout.at.size > 12) { // past the neighbours, who stand close
    bend.x = round(bend.x + (layout.width / 2 - bend.x) * 0.4);
    bend.y = round(bend.y + (layout.height / 2 - bend.y) * 0.4);
  }
  // Lines through the centre cross at their middles, so a label stands nearer to one end.
  const t = layout.circle ? 0.38 : 0.5;
  return { from, to, bend, label: curve(from, bend, to, t) };
}

/**
 * @param {Point} from
 * @param {Point} bend
 * @param {Point} to
 * @param {number} t
 * @returns {Point}
 */
function curve(from, bend, to, t) {
  const at = (/** @type {"x" | "y"} */ axis) => round((1 - t) ** 2 * from[axis] + 2 * t * (1 - t) * bend[axis] + t ** 2 * to[axis]);
  return { x: at("x"), y: at("y") };
}

/**
 * The path of a line, as SVG writes it. A lossy link is a wave.
 * @param {{from: Point, to: Point, bend: Point}} l
 * @param {boolean} wave
 */
export function path({ from, to, bend }, wave) {
  if (!wave) {
    return `M${from.x} ${from.y}Q${bend.x} ${bend.y} ${to.x} ${to.y}`;
  }
  const long = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const across = { x: (-(to.y - from.y) / long) * 5, y: ((to.x - from.x) / long) * 5 };
  const steps = Math.max(2, 2 * Math.round(long / 20));
  let d = `M${from.x} ${from.y}`;
  for (let i = 0; i < steps; i++) {
    const middle = curve(from, bend, to, (i + 0.5) / steps);
    const end = curve(from, bend, to, (i + 1) / steps);
    const side = i % 2 ? 2 : -2;
    d += `Q${round(middle.x + across.x * side)} ${round(middle.y + across.y * side)} ${end.x} ${end.y}`;
  }
  return d;
}

/**
 * Places the segments of a company's bar. left and width are in percent of the bar's width, and filled is the percentage of its
 * height that stands for occupied bytes.
 * @param {import("./state.js").Bar} bar
 */
export function placeSegments(bar) {
  let offset = 0;
  return bar.segments.map((segment) => {
    const address = `0x${(BigInt(bar.start) + BigInt(offset)).toString(16)}`;
    const left = (100 * offset) / bar.length;
    const width = (100 * segment.length) / bar.length;
    const filled = 100 - (100 * (segment.free ?? 0)) / segment.length;
    offset += segment.length;
    return { segment, address, left, width, filled };
  });
}

/** An upper bound for the average width of a character in a node's label. */
export const letterWidth = 7.6;

/**
 * Places a node's label away from the centre, or below the node on a small screen. letters is the length of the longest line
 * that stays inside the figure.
 * @param {Point} at
 * @param {Layout} layout
 */
export function labelPlace(at, layout) {
  const r = layout.radius;
  const edge = Math.min(at.x, layout.width - at.x);
  const x = (at.x - layout.width / 2) / (layout.width / 2 - sides(layout.width));
  if (layout.width < 640 || Math.abs(x) < 0.3) {
    const y = layout.width < 640 ? r + 15 : at.y > layout.height / 2 ? r + 16 : -r - 25;
    return { x: 0, y, anchor: "middle", letters: Math.floor((2 * edge) / letterWidth) };
  }
  return { x: Math.sign(x) * (r + 14), y: 1, anchor: x > 0 ? "start" : "end", letters: Math.floor((edge - r - 14) / letterWidth) };
}

/**
 * Breaks text at spaces into lines of at most so many letters.
 * @param {string} text
 * @param {number} letters
 */
export function wrapLabel(text, letters) {
  /** @type {string[]} */
  const lines = [];
  for (const word of text.split(" ").filter(Boolean)) {
    if (lines.length > 0 && `${lines.at(-1)} ${word}`.length <= letters) {
      lines[lines.length - 1] += ` ${word}`;
    } else {
      lines.push(word);
    }
  }
  return lines;
}

/** @param {number} n */
function round(n) {
  return Math.round(n * 10) / 10;
}
