"""The choice of a proxy from the environment."""

import pytest

from sharedlogkv_operator.clients.proxies import choose_proxy

PROXY = "http://proxy.example:3128"


@pytest.mark.parametrize(
    ("host", "no_proxy", "is_direct"),
    [
        ("api.example", "", False),
        ("api.example", "*", True),
        ("localhost", "", True),
        ("127.0.0.2", "", True),
        ("[::1]", "", True),
        ("10.96.0.1", "a.example, 10.96.0.0/12", True),
        ("10.96.0.1", "10.96.3.4/12", True),
        ("10.96.0.1", "10.0.0.0/16,fd00::/8,.1,,", False),
        ("10.96.0.1", "10.96.0.1", True),
        ("10.96.0.1", "10.96.0.1:443", True),
        ("10.96.0.1:6443", "10.96.0.1:443", False),
        ("[fd00::1]", "fd00::/108", True),
        ("[fd00::1]", "[fd00:0::1]:443", True),
        ("API.example", "Example", True),
        ("api.example", "api.example:443", True),
        ("api.example", ".example", True),
        ("api.example", "*.example", True),
        ("api.example", ".api.example", False),
        ("api.example", "pi.example,10.0.0.0/8", False),
    ],
)
def test_no_proxy_has_the_meaning_that_kubectl_gives_it(host: str, no_proxy: str, is_direct: bool) -> None:
    proxy = choose_proxy(f"https://{host}", {"HTTPS_PROXY": PROXY, "NO_PROXY": no_proxy})
    assert proxy == (None if is_direct else PROXY)


@pytest.mark.parametrize(
    ("scheme", "environment", "expected"),
    [
        ("https", {"https_proxy": PROXY}, PROXY),
        ("https", {"HTTPS_PROXY": PROXY, "https_proxy": "http://other.example"}, PROXY),
        ("https", {"HTTPS_PROXY": "proxy.example:3128"}, PROXY),
        ("https", {"HTTPS_PROXY": PROXY, "no_proxy": "example"}, None),
        ("https", {"HTTP_PROXY": PROXY, "ALL_PROXY": PROXY}, None),
        ("http", {"HTTP_PROXY": PROXY}, PROXY),
    ],
)
def test_the_scheme_selects_the_variable(scheme: str, environment: dict[str, str], expected: str | None) -> None:
    assert choose_proxy(f"{scheme}://api.example", environment) == expected
