"""The variables through which the right to write a key would become the right to run code, or to read traffic.

The list covers what the system, runtimes and common tools obey in any program: compare glibc's `unsecvars.h` and sudo's
`env_delete`. It can't know an application's own variables. A pattern covers only a tool's own namespace, because
ordinary settings such as `BASEPATH`, `TRUST_PROXY` and `DB_OPTS` end like these variables.
"""

import re
from typing import Final

_PATTERNS: Final = {
    "chooses the programs and libraries that are loaded": """
        PATH (C|CD|F|GO|LIB|LOC|MAN|INFO|NLS|MAIL|MODULE|PSMODULE|TERM|TCLLIB|AWK|AWKLIB|GAWK|EMACSLOAD|OCAML)PATH
        *CLASSPATH LD_(PRELOAD|AUDIT|LIBRARY|ORIGIN|RUN_PATH|DEBUG|PROFILE|BIND|DYNAMIC|HWCAP|SHOW|TRACE|ASSUME)*
        LD_(USE_LOAD|PREFER|POINTER|LIBMAP|ELF|AOUT|32|64)* _RLD* LDR_* DYLD_* __XPC_* GLIBC_* GCONV_* GETCONF_DIR
        MALLOC_* (JAVA|CAML_LD|NIX_LD)_LIBRARY_PATH SHLIB_PATH (QT|GST|VLC|HDF5)_PLUGIN_PATH CMAKE_MODULE_PATH
        GUILE_LOAD_PATH LIB(GL|VA)_DRIVERS_PATH *SAN_OPTIONS *SAN_SYMBOLIZER_PATH GTK_* GIO_* GDK_PIXBUF_*
        GI_TYPELIB_PATH QT_QPA_* SASL_PATH SASL_CONF_PATH GSS_MECH_CONFIG ODBC*INI MAGICK_*_PATH
    """,
    "changes what an interpreter or a runtime executes": """
        PYTHON* _PYTHON* __PYVENV_* PYTEST_* VIRTUAL_ENV CONDA_* PYENV_* DJANGO_SETTINGS_MODULE FLASK_APP
        GUNICORN_CMD_ARGS PERL(5|_|LIB|IO|DB|DOC)* RUBY(OPT|LIB|PATH|SHELL|GEMS|_)* RBENV_* GEM_(HOME|PATH|SPEC_CACHE)
        BUNDLE_(GEMFILE|PATH|BIN|APP_CONFIG|CONFIG|USER_|SSL_|*__)* NODE_OPTIONS NODE_PATH NODE_REPL_*
        NODE_COMPILE_CACHE NODE_V8_COVERAGE NODE_REDIRECT_WARNINGS NODE_ICU_DATA NVM_* BUN_* DENO_* ELECTRON_*
        *JAVA*_OPTIONS JVM_(ARGS|FLAGS|OPTIONS) JAVA_HOME JDK_HOME JRE_HOME CATALINA_* LOADER_PATH LOADER_MAIN
        (*JAVA|*JVM|MAVEN|GRADLE|SBT|JRUBY|GROOVY|KAFKA|HADOOP|SPARK|SOLR|JENKINS|JMX)*_OPTS ANT_OPTS DOTNET_* COMPLUS_*
        COR_* CORECLR_* ASPNETCORE_HOSTINGSTARTUP* MONO_* PHPRC PHP_INI_* LUA_* TCL_LIBRARY R_HOME R_LIBS* R_PROFILE*
        R_ENVIRON* JULIA_* ERL_* ELIXIR_ERL_OPTIONS GODEBUG GOFLAGS GOROOT GOENV GOTOOLCHAIN
    """,
    "changes what a shell executes": """
        SHELL SHELLOPTS BASH(|OPTS|_*) ENV IFS PS[0-4] PROMPT_COMMAND GLOBIGNORE EXECIGNORE POSIXLY_CORRECT ZDOTDIR
        NULLCMD READNULLCMD TMPPREFIX HISTFILE INPUTRC PWD OLDPWD
    """,
    "makes common tools run other programs": """
        EDITOR VISUAL (|MAN|GIT_|GH_|AWS_|PSQL_|SYSTEMD_)PAGER BROWSER *ASKPASS LESS LESSOPEN LESSCLOSE *VIMINIT EXINIT
        MANOPT SUDO_* SSH_AUTH_SOCK SSH_SK_* GIT_SSH* GIT_CONFIG* GIT_EXEC_PATH GIT_(|COMMON_|TEMPLATE_)DIR
        GIT_WORK_TREE GIT_*EDITOR GIT_EXTERNAL_DIFF GIT_PROXY_* GIT_ALLOW_PROTOCOL GIT_TRACE* RSYNC_RSH
        RSYNC_CONNECT_PROG CVS_RSH TAR_OPTIONS ZIPOPT CC CXX CPP LD AR (C|CXX|CPP|LD|*MAKE|RUST)FLAGS MAKEFILES
        GCC_EXEC_PREFIX COMPILER_PATH LIBRARY_PATH RUSTC* RUSTUP_* CARGO_* PIP_* UV_* NPM_CONFIG_* YARN_* COMPOSER*
        KUBECONFIG DOCKER_HOST DOCKER_CONFIG AWS_CONFIG_FILE AWS_SHARED_CREDENTIALS_FILE
    """,
    "chooses the user, or the files that programs read and write": """
        HOME USER LOGNAME TMPDIR TMP TEMP XDG_* TZDIR TERMINFO* TERMCAP CURL_HOME WGETRC NETRC GNUPGHOME KRB5* DBUS_*
        NOTIFY_SOCKET LISTEN_PID LISTEN_FDS LISTEN_FDNAMES
    """,
    "redirects network traffic": """
        (|GLOBAL_AGENT_)(HTTP|HTTPS|FTP|FTPS|WS|WSS|ALL|NO|SOCKS|SOCKS5|GRPC|NO_GRPC|RSYNC)_PROXY
        GOPROXY GONOSUMDB GOSUMDB GOINSECURE HOSTALIASES LOCALDOMAIN RES_OPTIONS RESOLV_* NIS_PATH
        KUBERNETES_SERVICE_* AWS_ENDPOINT_URL* AWS_EC2_METADATA_SERVICE_* AWS_CONTAINER_* GCE_METADATA_*
    """,
    "changes which certificates are trusted, or weakens TLS": """
        SSL_CERT_FILE SSL_CERT_DIR NIX_SSL_CERT_FILE SSLKEYLOGFILE (REQUESTS|CURL|AWS)_CA_BUNDLE OPENSSL_* GNUTLS_*
        NSS_* GIT_SSL_* NODE_EXTRA_CA_CERTS NODE_TLS_* GRPC_DEFAULT_SSL_* GRPC_SSL_* HTTPLIB2_CA_CERTS
        PGSSLROOTCERT LDAPTLS_*
    """,
    "is a setting of slkv": "SLKV_*",
}
_EXPRESSIONS: Final = {
    reason: re.compile("|".join(patterns.replace("*", ".*").split()), re.IGNORECASE)
    for reason, patterns in _PATTERNS.items()
}
"""The case is ignored, because programs also read names such as `http_proxy` and `npm_config_script_shell`."""

_ORDINARY: Final = re.compile(
    rb"(?i)(?!SLKV_)(ENV|\w+_(ENVIRONMENT|VERSION)|(PYTHON|RUBY|BUN|DENO)_ENV|MALLOC_ARENA_MAX|UV_THREADPOOL_SIZE"
    rb"|PYTHON(UNBUFFERED|DONTWRITEBYTECODE|FAULTHANDLER|UTF8))=(\w[\w .-]*)?"
)
"""Settings that are harmless as a plain word. An interactive shell would run `ENV=/tmp/script` and `ENV=$(command)`."""


def explain_protection(name: str, value: bytes) -> str | None:
    """Return what the variable does, as the rest of a sentence. Return None if a key may set it."""
    if _ORDINARY.fullmatch(name.encode() + b"=" + value):
        return None
    return next((reason for reason, expression in _EXPRESSIONS.items() if expression.fullmatch(name)), None)
