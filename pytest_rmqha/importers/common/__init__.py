"""What several importers need: the listing of a folder, and the versions, network and cluster that it implies."""
