# Adds the plain site's firewall and German locale. BASE is the image of the standard site.
ARG BASE
FROM ${BASE}
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends ufw locales \
 && rm -rf /var/lib/apt/lists/* \
 && echo 'de_DE.UTF-8 UTF-8' >/etc/locale.gen \
 && locale-gen \
 && update-locale LANG=de_DE.UTF-8 LANGUAGE=de_DE:de \
 && test -f /usr/share/locale/de/LC_MESSAGES/libc.mo
