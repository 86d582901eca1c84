# Holds the Linux archive that ./package has built into dist/. See docs/start/install.md.

FROM debian:bookworm-slim AS archive
COPY dist/acta-orchestrator-*-linux-gnu.tar.gz /tmp/
RUN mkdir /unpacked \
    && tar -xzf /tmp/acta-orchestrator-*-"$(uname -m)"-unknown-linux-gnu.tar.gz -C /unpacked --strip-components=1

# Debian, because jobs need a shell and the binary needs glibc.
FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates tini \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 orchestrator \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/orchestrator orchestrator \
    && install -d -o orchestrator -g orchestrator -m 0750 /var/lib/orchestrator
COPY --from=archive /unpacked/orchestrator /usr/local/bin/
COPY --from=archive /unpacked/LICENSE-* /unpacked/THIRD-PARTY-* /usr/share/doc/orchestrator/

# Numeric, so that Kubernetes can verify `runAsNonRoot`.
USER 10001:10001
ENV ORCHESTRATOR_ROOT=/var/lib/orchestrator
WORKDIR /var/lib/orchestrator
VOLUME /var/lib/orchestrator
EXPOSE 7878

# tini reaps the orphans of jobs. It signals the server alone, so that running jobs can finish.
ENTRYPOINT ["tini", "--", "orchestrator"]
# The server refuses this address until the ledger has a token.
CMD ["serve", "--listen", "0.0.0.0:7878"]
