"""Programs for developers: the testbed, the pipeline, the generator of derived files and the release."""
