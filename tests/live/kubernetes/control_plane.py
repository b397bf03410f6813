"""A Kubernetes control plane on the loopback interface: etcd, the API server and the controllers, but no node."""

import contextlib
import secrets
import socket
import subprocess
import time

import yaml

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "openssl")
CONTROLLERS = "statefulset,garbagecollector,serviceaccount"
TIMEOUT = 180


def kubectl(*arguments, text=None):
    """Run kubectl with the configuration that KUBECONFIG names, and return its output."""
    result = subprocess.run(["kubectl", *arguments], input=text, capture_output=True, text=True, timeout=TIMEOUT)
    if result.returncode:
        raise RuntimeError(result.stderr)
    return result.stdout


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        with contextlib.suppress(RuntimeError):
            if condition():
                return
        time.sleep(0.5)
    raise TimeoutError(f"the control plane did not reach the expected state within {TIMEOUT} s")


@contextlib.contextmanager
def run_control_plane(folder):
    """Start the programs, and yield the path of a configuration for kubectl."""
    client_port, peer_port, api_port = _find_free_ports(3)
    client_url = f"http://127.0.0.1:{client_port}"
    peer_url = f"http://127.0.0.1:{peer_port}"

    key = folder / "accounts.key"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
    token = secrets.token_hex(16)
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    config = folder / "kubeconfig"
    config.write_text(_format_config(f"https://127.0.0.1:{api_port}", token))

    commands = [
        [
            "etcd",
            f"--data-dir={folder / 'etcd'}",
            f"--listen-client-urls={client_url}",
            f"--advertise-client-urls={client_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster=default={peer_url}",
        ],
        [
            "kube-apiserver",
            f"--etcd-servers={client_url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={api_port}",
            "--advertise-address=198.18.99.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=198.18.98.0/24",
            f"--cert-dir={folder / 'certificates'}",
            f"--token-auth-file={folder / 'tokens.csv'}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://127.0.0.1",
        ],
    ]
    controllers = [
        "kube-controller-manager",
        f"--kubeconfig={config}",
        f"--controllers={CONTROLLERS}",
        "--leader-elect=false",
        "--secure-port=0",
    ]
    with contextlib.ExitStack() as programs:
        for command in commands:
            programs.enter_context(_run_program(command, folder))
        wait_for(lambda: kubectl(f"--kubeconfig={config}", "get", "--raw=/readyz") == "ok")
        programs.enter_context(_run_program(controllers, folder))
        wait_for(lambda: kubectl(f"--kubeconfig={config}", "get", "serviceaccount", "default"))
        yield config


@contextlib.contextmanager
def _run_program(command, folder):
    with (folder / f"{command[0]}.log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def _find_free_ports(count):
    with contextlib.ExitStack() as listeners:
        sockets = [listeners.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in sockets]


def _format_config(server, token):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": server, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    return yaml.safe_dump(config)
