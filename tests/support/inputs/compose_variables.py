"""Cases of variable interpolation, which test both our reader and ``docker compose config``."""

from __future__ import annotations

SHELL = {"IP": "10.0.0.1", "EMPTY": ""}
TEMPLATES = {
    "$IP/24": "10.0.0.1/24",
    "${IP}": "10.0.0.1",
    "<$NONE${NONE}>": "<>",
    "$$IP $$$IP $${IP}": "$IP $10.0.0.1 ${IP}",
    "5$ a$": "5$ a$",
    "${NONE:-a} ${EMPTY:-b} ${IP:-c}": "a b 10.0.0.1",
    "${NONE-a} <${EMPTY-b}> ${IP-c}": "a <> 10.0.0.1",
    "<${NONE:+a}> <${EMPTY:+b}> ${IP:+c}": "<> <> c",
    "<${NONE+a}> ${EMPTY+b} ${IP+c}": "<> b c",
    "${IP:?not said} ${IP?} <${EMPTY?}>": "10.0.0.1 10.0.0.1 <>",
    "${NONE:-${EMPTY:-${IP}}}.${NONE:-$$}": "10.0.0.1.$",
    "${NONE:-a:-b?c+d}": "a:-b?c+d",
    '${NONE:-{"a": 1}} }': '{"a": 1} }',
    "${NONE:-{}}": "{}",
    "${NONE:-a}\n${IP}": "a\n10.0.0.1",
}

WRONG = ("${", "${}", "${IP", "${1}", "${IP }", "${IP:x}", "${NONE:-a\nb}", "${NONE:-${}}")
ENV_FILES = {
    "A=1\nB=$A.2": {"A": "1", "B": "1.2"},
    "\ufeffA=1\r\n# B=2\r\nB = 3\r\n": {"A": "1", "B": "3"},
    "IP=other\nA=$IP": {"IP": "10.0.0.1", "A": "10.0.0.1"},
    "A='$IP' # c\nB=\"$IP\"": {"A": "$IP", "B": "10.0.0.1"},
    "A=a # c\nB=a#b\nC=$$x": {"A": "a", "B": "a#b", "C": "$x"},
    'A=\'it\\\'s\'\nB="\\$IP \\"q\\"\\tt"': {"A": "it's", "B": '$IP "q"\tt'},
    "export A=1\nB: 2\nC\n": {"A": "1", "B": "2"},
    'A="two\nlines"\nB=${C:-d}\n': {"A": "two\nlines", "B": "d"},
}

WRONG_ENV_FILES = {
    "A=1\nB C=secret": 2,
    "A!=secret": 1,
    'A=1\n\nB="secret\n': 3,
    "A=${B:?say it}secret": 1,
    "A=${B!}secret": 1,
    "A=pass${secret": 1,
}
