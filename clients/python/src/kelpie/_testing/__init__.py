"""The parts of kelpie.testing."""
