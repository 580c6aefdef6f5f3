"""Runs Dask's LocalCluster documentation page in a notebook, with only the import changed."""

from __future__ import annotations

import re
import tempfile

import nbformat
import pytest
from nbclient import NotebookClient
from traitlets.config import Config

from conftest import without_timing_output

ADDRESS = r"'tcp://127\.0\.0\.1:\d+'"
LINK = r"http://127\.0\.0\.1:\d+"

# The source of each cell and a pattern for its output. "" means no output.
CELLS = [
    ("from gdask import Client\nclient = Client()", ""),
    ("client", rf"<Client: {ADDRESS} processes=\d+ threads=\d+, memory=.*>"),
    ("client.submit(lambda x: x + 1, 10).result()", "11"),
    ("client.close()", ""),
    ("client = Client(processes=False)", ""),
    ("import os\nclient.submit(os.getpid).result() == os.getpid()", "True"),
    ("client.close()", ""),
    ("from gdask import Client, LocalCluster\ncluster = LocalCluster()\nclient = Client(cluster)", ""),
    ("cluster.dashboard_link", rf"'{LINK}/status'"),
    ("cluster.get_logs()", r"{'Cluster': '',\s+'Scheduler': '.*',\s+'tcp://127\.0\.0\.1:\d+': .*"),
    ("cluster.scale(10)\nclient.wait_for_workers(10)\ncluster", rf"LocalCluster\(\w{{8}}, {ADDRESS}, workers=10, threads=\d+, .*\)"),
    ("cluster.scale(3)\nfuture = client.scatter('kept')", ""),
    ("cluster.adapt(minimum=1, maximum=10)", r"<distributed\.deploy\.adaptive\.Adaptive at .*>"),
    ("future.result()", "'kept'"),
    ("client.close()\ncluster.close()\ncluster", r"LocalCluster\(\w{8}, '.*', workers=0, threads=0, memory=0 B\)"),
    ("cluster = LocalCluster(service_kwargs={'dashboard': {'prefix': '/foo'}})\ncluster.dashboard_link", rf"'{LINK}/foo/status'"),
    ("from urllib.request import urlopen\nurlopen(cluster.dashboard_link).status", "200"),
    ("cluster.close()", ""),
    ("from gdask import SubprocessCluster\ncluster = SubprocessCluster()\nclient = Client(cluster)", ""),
    ("cluster.scale(3)\nclient.wait_for_workers(3)\ncluster", rf"SubprocessCluster\(\w{{8}}, {ADDRESS}, workers=3, threads=\d+, .*\)"),
    ("client.submit(sum, [1, 2]).result()", "3"),
    ("client.close()\ncluster.close()", ""),
    # Notebooks run in an event loop, so top-level await works too.
    ("cluster = await LocalCluster(asynchronous=True, n_workers=1)\nclient = await Client(cluster, asynchronous=True)", ""),
    ("await client.submit(lambda x: x + 1, 10)", "11"),
    ("await client.close()\nawait cluster.close()", ""),
]


@pytest.fixture(scope="module")
def notebook() -> nbformat.NotebookNode:
    """Execute all cells and return the notebook."""
    typed = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(code) for code, _ in CELLS])
    with tempfile.TemporaryDirectory() as sockets:  # another process could take TCP ports before the kernel binds them
        config = Config({"KernelManager": {"transport": "ipc", "ip": f"{sockets}/kernel"}})
        return NotebookClient(typed, timeout=170, kernel_name="python3", allow_errors=True, config=config).execute()


def plain(cell: nbformat.NotebookNode) -> str:
    """Return a cell's output as a string."""
    texts = []
    for output in cell.outputs:
        if output.output_type == "error":
            texts.append(re.sub(r"\x1b\[[\d;]*m", "", "\n".join(output.traceback)))
        else:
            texts.append(output.text if output.output_type == "stream" else output.data.get("text/plain", ""))
    taken = r"(?m)^\d.* dashboard address already in use, .*\n?"  # by another program on this host
    return without_timing_output(re.sub(taken, "", "\n".join(texts))).strip()


@pytest.mark.parametrize("number", range(len(CELLS)), ids=[code.splitlines()[-1][:40] for code, _ in CELLS])
def test_dask_page_runs_in_notebook(notebook: nbformat.NotebookNode, number: int) -> None:
    code, wanted = CELLS[number]
    printed = plain(notebook.cells[number])
    assert re.fullmatch(wanted, printed, re.DOTALL), f"{code}\n\nprinted\n\n{printed}"


def test_cluster_html_repr(notebook: nbformat.NotebookNode) -> None:
    [cell] = [cell for cell in notebook.cells if cell.source.startswith("cluster.scale(10)")]
    [shown] = [output for output in cell.outputs if "data" in output]
    assert "application/vnd.jupyter.widget-view+json" in shown.data or "Workers" in shown.data["text/html"]
