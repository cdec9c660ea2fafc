# Compiles the replica for another architecture into /build/cross. `make release` uses it, because gcc under QEMU is
# more than ten times slower.
# BUILD_STAGE is the stage `build` of the Dockerfile, on Debian's Python and for this machine's architecture.
ARG BUILD_STAGE
FROM ${BUILD_STAGE}
# The other architecture, as Debian names it (arm64) and as Linux names it (aarch64).
ARG ARCHITECTURE
ARG MACHINE
RUN dpkg --add-architecture "$ARCHITECTURE" && apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends \
        "gcc-$(echo "$MACHINE" | tr _ -)-linux-gnu" "libc6-dev:$ARCHITECTURE" "libpython3-dev:$ARCHITECTURE"
# The two _PYTHON variables give setuptools the compiler, the options and the file suffix of that architecture's Python.
# A module's `__file__` may still have this machine's suffix, which mypyc takes from the running Python.
RUN _PYTHON_HOST_PLATFORM="linux-$MACHINE" _PYTHON_SYSCONFIGDATA_NAME="_sysconfigdata__$MACHINE-linux-gnu" \
    SHAREDLOGKV_COMPILE=1 /build/pip/bin/python setup.py -q build_ext --build-lib /build/cross
