#!/usr/bin/env python3
"""Runs the commands below against a three-node cluster and renders docs/terminal.svg from their output.

Run it from the repository root: python3 tools/terminal.py
It needs Go, curl, jq and the default ports of `sidelock dev`.
"""
import html, os, re, signal, subprocess, tempfile

COMMANDS = """\
# web-0 acquires a lock
$ curl -s -d owner=web-0 localhost:5625/v1/locks/nightly | jq -c '{state, owner, token}'
# web-1 is rejected
$ curl -s -d owner=web-1 localhost:5635/v1/locks/nightly | jq -c '{code, status}'
# kill the Raft leader
$ kill -9 LEADER
# web-0 still holds the lock
$ curl -s localhost:PORT/v1/locks/nightly | jq -c '.holders[] | {owner, token}'
"""
TITLE = "A lock is acquired, denied to a second caller, and survives the loss of the Raft leader"
SIZE, LINE, LEFT, TOP = 14, 21, 20, 52  # font size, line height, margins
STYLE = f"""
text {{ font: {SIZE}px ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace }}
rect {{ fill: #ffffff; stroke: #d0d7de }} circle {{ fill: #d0d7de }}
text {{ fill: #1f2328 }} .comment {{ fill: #59636e }} tspan {{ fill: #1a7f37 }}
@media (prefers-color-scheme: dark) {{
  rect {{ fill: #0d1117; stroke: #3d444d }} circle {{ fill: #3d444d }}
  text {{ fill: #e6edf3 }} .comment {{ fill: #9198a1 }} tspan {{ fill: #3fb950 }}
}}"""


def record(directory):
    """Starts the cluster, runs the commands, and returns the lines of the transcript."""
    binary = os.path.join(directory, "sidelock")
    subprocess.run(["go", "build", "-o", binary, "."], check=True)
    command = [binary, "dev", "--log-level", "error"]
    dev = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        table = []
        for line in dev.stdout:
            if re.match(r"NODE|n\d ", line):
                table.append(line.rstrip())
            if line.startswith("Ctrl-C"):
                break
        nodes = [line.split() for line in table[1:]]
        leader = next(pid for _, _, pid, *role in nodes if role == ["Raft", "leader"])
        port = next(url for _, url, pid, *_ in nodes if pid != leader).rsplit(":", 1)[1]
        lines = ["$ sidelock dev", *table]
        for line in COMMANDS.replace("LEADER", leader).replace("PORT", port).splitlines():
            if line.startswith("#"):
                lines += ["", line]
            else:
                output = subprocess.check_output(line[2:], shell=True, text=True)
                lines += [line, *output.splitlines()]
        return lines
    finally:
        dev.send_signal(signal.SIGINT)
        dev.wait()


def render_svg(lines):
    """Yields the SVG elements that show the transcript in a terminal window."""
    width, height = max(map(len, lines)) * SIZE * 0.61 + 2 * LEFT, TOP + len(lines) * LINE
    yield f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:.0f} {height}" role="img">'
    yield f"<title>{TITLE}</title><style>{STYLE}\n</style>"
    yield f'<rect x="1" y="1" width="{width - 2:.0f}" height="{height - 2}" rx="10"/>'
    for i in range(3):
        yield f'<circle cx="{LEFT + 5 + 20 * i}" cy="20" r="6"/>'
    for i, line in enumerate(lines):
        kind = ' class="comment"' if line.startswith("#") else ""
        text = re.sub(r"^\$", "<tspan>$</tspan>", html.escape(line, quote=False))
        yield f'<text{kind} x="{LEFT}" y="{TOP + i * LINE}" xml:space="preserve">{text}</text>'
    yield "</svg>\n"


with tempfile.TemporaryDirectory() as directory:
    svg = "\n".join(render_svg(record(directory)))
with open("docs/terminal.svg", "w") as file:
    file.write(svg)
