# The image contains both programs, `sharedlogkv-operator` and `sharedlogkv-replica`. The container's command selects one.
# The base can be any Debian image with Python 3.11 or newer and its venv module. Build tools come from the base's package
# repositories, and are not part of the final image.
ARG BASE_IMAGE=docker.io/library/python:3.11-slim-bookworm

# Extract the dependencies, so that other changes of pyproject.toml do not invalidate the layer that installs them.
FROM ${BASE_IMAGE} AS requirements
COPY pyproject.toml ./
RUN python3 -c 'import tomllib; \
print(*tomllib.load(open("pyproject.toml", "rb"))["project"]["dependencies"], sep="\n")' > /requirements.txt

FROM ${BASE_IMAGE} AS build
# Optional path of a mounted CA bundle for pip, if the system's CAs are not enough.
ARG PIP_CERT
# 0 skips compilation, which saves minutes. The replica then runs slower, unless PRECOMPILED supplies compiled modules.
ARG COMPILE=1
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
RUN [ "$COMPILE" != 0 ] || exit 0; \
    apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends gcc libc6-dev \
    $(python3 -c 'import pathlib, sysconfig; \
header = pathlib.Path(sysconfig.get_path("include"), "Python.h"); print("" if header.exists() else "libpython3-dev")')
# pip runs from a separate venv, so /app does not contain it.
RUN python3 -m venv /build/pip && python3 -m venv --without-pip /app
WORKDIR /build/src

# Install the dependencies in a separate layer, which stays cached when the sources change. Of AWS's services, only S3
# and those that issue credentials are kept.
COPY --from=requirements /requirements.txt ./
COPY constraints.txt ./
RUN /build/pip/bin/pip --python /app/bin/python install --no-compile -r requirements.txt -c constraints.txt \
    && find /app/lib -depth -type d \( -name tests -o -name test \) -exec rm -rf {} + \
    && find /app/lib/python3*/site-packages/botocore/data -mindepth 1 -maxdepth 1 -type d \
        ! -name s3 ! -name sts ! -name 'sso*' ! -name signin -exec rm -rf {} + \
    && /app/bin/python -m compileall -q -j0 --invalidation-mode unchecked-hash /app/lib

# mypyc compiles the replica. It runs in pip's venv, and reads the types of the dependencies through app.pth.
RUN [ "$COMPILE" != 0 ] || exit 0; \
    /build/pip/bin/pip install mypy setuptools types-protobuf -c constraints.txt \
    && realpath /app/lib/python3*/site-packages > "$(realpath /build/pip/lib/python3*/site-packages)/app.pth"
# Compiling takes minutes. This layer stays cached when only the operator changes.
COPY setup.py ./
COPY client/sharedlogkv/*.py client/sharedlogkv/
COPY client/sharedlogkv/api client/sharedlogkv/api
COPY client/sharedlogkv/inputs client/sharedlogkv/inputs
COPY client/sharedlogkv/network client/sharedlogkv/network
COPY server-common server-common
COPY replica replica
# Optional path of a mounted build of these sources (`make compiled`), for COMPILE=0. The cache does not see a mount's
# content, so each build needs a path of its own.
ARG PRECOMPILED
RUN target="/build/compiled/$(cd /app && echo lib/python3*/site-packages)" && mkdir -p "$target" \
    && if [ "$COMPILE" != 0 ]; then \
        SHAREDLOGKV_COMPILE=1 /build/pip/bin/python setup.py -q build_ext --build-lib "$target"; \
    elif [ -n "$PRECOMPILED" ]; then \
        suffix=$(python3 -c 'import sysconfig; print(sysconfig.get_config_var("EXT_SUFFIX"))') \
        && cd "$PRECOMPILED" && cp --parents $(find . -name "*$suffix") "$target"; \
    fi

COPY LICENSE pyproject.toml ./
COPY client client
COPY operator operator
# Optional mirror of the npm registry. The installation fetches the console's libraries, unless the context has them.
ARG NPM_CONFIG_REGISTRY
RUN /build/pip/bin/pip --python /app/bin/python install --no-compile --no-deps --prefix /build/own . \
    && /app/bin/python -m compileall -q -s /build/own -p /app --invalidation-mode unchecked-hash /build/own/lib

FROM ${BASE_IMAGE}
# Python's official images have no bytecode of the standard library, so each start would compile its modules again.
RUN python3 -m compileall -q -j0 -x '/(site-packages|test|tests|idlelib|lib2to3|tkinter|turtledemo)/' \
    "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
COPY --from=build /app /app
COPY --from=build /build/compiled /app
COPY --from=build /build/own /app
# The commit that `--version` names. The context has no .git, and an earlier ARG would invalidate the compiled layer.
ARG COMMIT=""
RUN printf %s "$COMMIT" > "$(echo /app/lib/python3*/site-packages/sharedlogkv)/COMMIT"
# Python writes no bytecode, because it is precompiled and the root file system may be read-only. The variable USER gives
# libraries a user name, because the user id has no entry in /etc/passwd.
ENV PATH=/app/bin:$PATH PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 USER=sharedlogkv
USER 65532:65532
EXPOSE 2379 8080 8081 9090
# The default command runs a replica without Kafka or Kubernetes. Pods set their own command.
CMD ["sharedlogkv-replica", "--log", "memory:"]
ARG VERSION=0.5.0
LABEL org.opencontainers.image.title="SharedLogKV" \
      org.opencontainers.image.description="A key-value store on a shared log, and the Kubernetes operator that runs it" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}" \
      org.opencontainers.image.licenses="Apache-2.0"
