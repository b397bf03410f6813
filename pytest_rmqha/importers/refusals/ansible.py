"""Recognises the files of Ansible, and has the recipe that renders them. No task is interpreted."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.base.text.advice import Command, NewFile, advise
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.refusals.collecting import advise_collecting

_PLAYBOOK_NAME = "rmqha-render.yml"
_PLAYBOOK = """\
- name: Take the facts from the inventory
  hosts: all
  gather_facts: false
  vars:
    ipv4: "^[0-9.]+$"
    stated: "{{ ansible_host | default(inventory_hostname, true) }}"
    is_stated: "{{ stated is match(ipv4) and stated != '127.0.0.1' }}"
    chosen: "198.18.60.{{ 11 + groups.all.index(inventory_hostname) }}"
    host: "{{ 'host-' ~ inventory_hostname | replace('.', '-') if inventory_hostname is match(ipv4) else inventory_hostname }}"
  tasks:
  - set_fact:
      cacheable: true
      rmqha_has_address: "{{ is_stated }}"
      ansible_hostname: "{{ host.split('.')[0] }}"
      ansible_nodename: "{{ host }}"
      ansible_fqdn: "{{ host }}"
      ansible_default_ipv4: {address: "{{ stated if is_stated | bool else chosen }}", interface: eth0}
- name: Render one file for each host
  hosts: "{{ rmqha_hosts }}"
  gather_facts: false
  vars:
    rmqha_root: "{{ playbook_dir }}/rendered/{{ inventory_hostname }}"
  roles:
  - {role: "{{ rmqha_role }}", when: false}  # loads its variables, and skips its tasks
  tasks:
  - file: {path: "{{ rmqha_root }}/{{ item }}", state: directory, mode: "0700"}
    loop: [etc, "{{ rmqha_dest | dirname }}"]
  - template: {src: "{{ rmqha_src }}", dest: "{{ rmqha_root }}/{{ rmqha_dest }}"}
  - copy: {content: "{{ ansible_default_ipv4.address }} {{ ansible_fqdn }} {{ ansible_hostname }}", dest: "{{ rmqha_root }}/etc/hosts"}
    when: rmqha_has_address | bool  # otherwise the rendered files decide
"""  # noqa: E501
_NO_FACT_CACHE = "ANSIBLE_CACHE_PLUGIN=memory"
"""Keeps the playbook's facts out of the user's cache, from which a real run would read them."""
_LOCAL_OPTIONS = (
    "-e ansible_connection=local -e ansible_become=false -e 'ansible_python_interpreter={{ansible_playbook_python}}'"
)
"""These win over the inventory, unlike ``--connection``."""
_FILE_OPTIONS = "-e rmqha_hosts=GROUP -e rmqha_role=ROLE -e rmqha_src=TEMPLATE -e rmqha_dest=DESTINATION"
_RENDER = f"{_NO_FACT_CACHE} ansible-playbook -i INVENTORY {_FILE_OPTIONS} {_LOCAL_OPTIONS} {_PLAYBOOK_NAME}"
_RENDERING = advise(
    NewFile(_PLAYBOOK_NAME, _PLAYBOOK),
    Command(f"{_RENDER}\nrmqha verify rendered --version=SERIES"),
    when="to render them without contacting a host, in the folder of your playbooks",
)
_RENDERING_NOTE = (
    "Run ansible-playbook once for each file of RabbitMQ, HAProxy and keepalived. TEMPLATE is its path here, "
    "DESTINATION its path on the hosts of GROUP, and ROLE the folder of its role, or . if it has none. "
    "Use -e for the variables that your plays, tasks and other roles set, because defaults apply otherwise. "
    "The result holds your secrets, so do not commit it. It lacks what other tasks do, such as edits with lineinfile. "
    "To test your policies, add the file from rabbitmqctl export_definitions to it"
)

_SETTINGS_FILE = r"(?:rabbitmq(?:-env)?\.conf(?:ig)?|advanced\.config|enabled_plugins|haproxy\.cfg)"
_SETTINGS_TEMPLATE = re.compile(rf"{_SETTINGS_FILE}\.j2")
"""Matches ``haproxy.cfg.j2``. A template for keepalived alone may serve something other than RabbitMQ."""
_WRITING_MODULE = re.compile(r"^[^#\n]*\b(?:template|copy):", re.MULTILINE)
"""Matches ``- ansible.builtin.template:``."""
_SETTINGS_ARGUMENT = re.compile(
    rf"^[^#\n]*\b(?:src|dest)[:=].*(?:{_SETTINGS_FILE}|(?:rabbitmq|haproxy)/conf\.d/)", re.MULTILINE
)
"""Matches ``dest: /etc/rabbitmq/rabbitmq.conf`` or ``src=haproxy.cfg.j2``."""


def find_ansible_files(files: Mapping[str, Path]) -> list[str]:
    """Return the names of the templates and the tasks with which Ansible configures RabbitMQ or HAProxy."""
    return [name for name, path in files.items() if _SETTINGS_TEMPLATE.fullmatch(path.name) or _writes_settings(path)]


def _writes_settings(path: Path) -> bool:
    if path.suffix not in (".yml", ".yaml"):
        return False
    text = read_head(path)
    return bool(_WRITING_MODULE.search(text) and _SETTINGS_ARGUMENT.search(text))


def explain_ansible(folder: Path, got: str) -> UserInputError:
    """Return the error for files of Ansible. Collecting comes first, because only the servers have the exact result."""
    collecting = advise_collecting(when="to copy the rendered files from the servers", has_inventory=True)
    return UserInputError(f"deployment {folder}", got, "rendered files", [collecting, _RENDERING], note=_RENDERING_NOTE)
